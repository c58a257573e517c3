package backup_test

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongRestoreWithAndWithoutImages(t *testing.T) {
	for route, images := range map[string]bool{"backups/write": false, "backups/writeImages": true} {
		t.Run(fmt.Sprint("images=", images), func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			m := newMesh(t)
			client := m.PollUpstreamTags()
			key := m.EnableBackups()
			var releases []string // digests of three module versions: one unused, one pinned and one deployed
			for _, version := range []string{"1", "2", "3"} {
				built, err := reconciletest.Publish(t.Context(), client, "web", version)
				check(err)
				m.Hold(built)
				releases = append(releases, built.Digest)
			}
			m.Source("web", "3")
			m.AddNode("n1")
			m.AddNode("n2")
			mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1", At: releases[1]})
			m.Assign("web", "n2")
			m.PlanAndPush("n2")
			pushRandomImageToTag(t, client)
			mustCall(m, api.BuildSecretSet, api.BuildSecretIn{URL: repository, Name: "npmrc", Value: []byte("token")})
			write, err := m.Host.Invoke(t.Context(), extension.Caller{Name: "anna", Actions: []string{"mesh:*:*"}}, route, []byte("{}"))
			check(err)
			var file bytes.Buffer
			check(write.(api.File)(t.Context(), &file))
			m.Stop()

			store := registrytest.Start(t)
			client = store.Client(t)
			url, summary := loadIntoNewDatabase(t, file.Bytes(), key)
			entries, err := backupfile.Open(&file, key)
			check(err)
			defer entries.Close()
			check(backup.Artifacts(t.Context(), entries, client, func(r io.Reader) (func() (io.ReadCloser, error), error) {
				data, err := io.ReadAll(r)
				return func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }, err
			}))
			m.Config.Database, m.Config.RegistryKey = url, store.Key
			_, err = reconcile.Resume(t.Context(), reconcile.ResumeInput{
				Config: m.Config, Backup: summary, Epoch: reconcile.NextEpoch(summary, time.Now()), Address: "127.0.0.1",
				Registry: inventory.Registry{URL: store.URL, CA: store.CA, Fingerprint: store.Fingerprint},
			})
			check(err)
			m.Start()
			defer m.Stop() // stop the controller before test cleanup drops its database

			mapped, err := client.IsCarried(t.Context(), tag)
			check(err)
			findings := mustCall(m, api.SystemSelfCheck, api.None{}).Findings
			for name, got := range map[string]bool{
				"pinned release restored":   reconciletest.Pull(t.Context(), client, "web", releases[1]) == nil,
				"deployed release restored": reconciletest.Pull(t.Context(), client, "web", releases[2]) == nil,
				"mapping restored":          mapped,
				"module is current":         m.ModuleStatus("web").State == catalogue.StateOK,
				"nothing to rebuild":        len(summary.Rebuilt) == 0,
				"no missing pin reported":   !slices.ContainsFunc(findings, func(f api.Finding) bool { return f.Check == backup.CheckMissingPin }),
			} {
				if got != images {
					t.Errorf("%s = %t, want %t", name, got, images)
				}
			}
			if reconciletest.Pull(t.Context(), client, "web", releases[0]) == nil {
				t.Error("the backup contains an unused release")
			}
			if got := mustCall(m, api.BuildSecretList, api.RepositoryRef{URL: repository}).Secrets; len(got) != 1 {
				t.Errorf("build secrets = %v, want npmrc", got)
			}
			if !images {
				m.expectRebuildReadyToPush("3", "n2")
			}
		})
	}
}

// expectRebuildReadyToPush builds a new version of the module "web". It checks that the controller records
// the version, and that a push to node would then have changes.
func (m *mesh) expectRebuildReadyToPush(version, node string) {
	m.t.Helper()
	rebuilt := buildResult(newManifest("web", version, withCurrentRecipe))
	m.StartBuilder("n1", func(schema.Job) *schema.Result { return &rebuilt })
	m.WaitForBuilds(mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds)
	if web := m.ModuleStatus("web"); web.State != catalogue.StateOK || web.Digest != rebuilt.Digest || len(m.PlanNode(node).Changes) == 0 {
		m.t.Errorf("module = %+v, plan = %+v, want release %s ready to push", web, m.PlanNode(node), rebuilt.Digest)
	}
}
