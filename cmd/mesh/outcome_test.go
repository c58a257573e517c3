package main

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// siteModule returns a module that serves an archive, with a setting in its environment.
func siteModule(version string) schema.Result {
	return builtResult("site", version, func(m *schema.Manifest) {
		digest := reconciletest.Digest(version)
		m.Settings = map[string]schema.Setting{"v": {Type: "string", Default: []byte(`"1"`)}}
		m.Resources = []schema.Resource{
			{ID: "files", Type: schema.TypeArchive, Path: "/srv/www", Digest: digest, Source: "https://registry.mesh/v2/modules/site/blobs/" + digest},
			{
				ID: "run", Type: schema.TypeContainer, Image: "registry.mesh/modules/site/run@" + reconciletest.Digest("image"),
				Env: map[string]string{"V": "${v}"}, Mounts: []schema.Mount{{Source: "/srv/www", Target: "/www", ReadOnly: true}},
			},
		}
	})
}

// newMeshWithFailingSiteModule deploys the modules "site" and "web" to a fake host. Every later update of
// "site" fails. The fail callback writes that failure into the host's report.
func newMeshWithFailingSiteModule(t *testing.T, fail func(r *schema.Report, now schema.Declaration)) *mesh {
	m := newMesh(t)
	n := m.Join("n1")
	n.Listen(func(d schema.Declaration) {
		n.Report(func(r *schema.Report) {
			r.Seen, r.Applied, r.Outcome = d.Generation, 1, api.NodeApplied
			r.Resources = []schema.ResourceStatus{
				{ID: "site/files", Type: "archive", Phase: "applied"}, {ID: "site/run", Type: "container", Phase: "running"},
				{ID: "web/run", Type: "container", Phase: "running"},
			}
			if d.Generation > 1 {
				fail(r, d)
				reconciletest.Failed(r, r.Outcome, "site/run", "unhealthy", schema.Fault{})
			}
		})
	})
	m.Hold(siteModule("1"), builtResult("web", "1", nil))
	m.Source("site", "1")
	m.run("assign", "site", "--node", "n1").wantExit(exitDone)
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("push", "n1", "-y").wantExit(exitDone)
	return m
}

func TestRolledBackReleaseInWhyStatusAndPlan(t *testing.T) {
	good := siteModule("1").Digest
	m := newMeshWithFailingSiteModule(t, func(r *schema.Report, d schema.Declaration) {
		r.Outcome, r.Resources[1].Message = api.NodeRolledBack, "rolled back: unhealthy"
		r.Inventory = map[string]json.RawMessage{schema.InventoryReleases: fmt.Appendf(nil, `{"site":%q,"web":%q}`, good, d.Modules["web"])}
	})
	m.run("assign", "site", "--node", "n1", "--set", "v=2").wantExit(exitDone)
	m.run("push", "n1", "--whole", "-y").wantExit(exitPartly).wantStdout("interrupts: site/run", "rolled-back")
	m.run("why", "site", "n1").wantStdout("with its previous configuration", "rolled back: unhealthy")
	m.run("node", "show", "n1").wantStdout("rolled back: unhealthy")
	m.run("status").wantStdout("the last push failed on n1: site/run: rolled back: unhealthy; mesh why site n1")
	m.run("plan").wantStdout("0 changes", "site is held back: its new version failed before")
	m.run("push", "--behind", "-y").wantExit(exitPartly).wantStderr("generation 2 is current", "--retry")
	m.run("push", "n1", "-y", "--retry").wantExit(exitPartly).wantStderr("generation 3 pushed")
	m.run("plan", "--retry").wantStdout("1 change", "env: V changed", "interrupts: site/run", "retries the release of site")
	m.run("assign", "site", "--node", "n1", "--set", "v=1").wantExit(exitDone)
	m.run("plan").wantStdout("0 changes")

	web := builtResult("web", "2", nil)
	m.Hold(siteModule("2"), web)
	m.run("push", "n1", "--whole", "-y").wantExit(exitPartly)
	m.run("why", "site", "n1").wantStdout("n1 runs sha256:" + cli.ShortID(good))
	m.run("why", "web", "n1").wantStdout("n1 runs sha256:" + cli.ShortID(web.Digest))
	m.run("plan", "--retry").wantStdout("2 changes", "site/files changed", "interrupts: site/run\n")

	stale := reconciletest.Do(m.Mesh, api.DeliveryPush, api.PushIn{Plans: map[string]string{"n1": good}}).Nodes[0]
	if stale.State != api.PushConflict || stale.Generation != 0 {
		t.Errorf("push of a stale plan = %+v, want a conflict with no generation to wait for", stale)
	}
	earlier := reconciletest.Do(m.Mesh, api.DeliveryWatch, api.DeliveryWatchIn{Generations: map[string]int64{"n1": 2}}).Nodes[0]
	if earlier.State != api.NodeRolledBack {
		t.Errorf("generation 2 = %+v, want its recorded result", earlier)
	}
}

func TestWhyNamesAnArchiveThatAnOldHostLeftInPlace(t *testing.T) {
	m := newMeshWithFailingSiteModule(t, func(r *schema.Report, _ schema.Declaration) {
		r.Outcome, r.Resources[1].Phase, r.Resources[1].Message = api.NodeFailed, "failing", "unhealthy"
	})
	web := builtResult("web", "2", nil)
	m.Hold(siteModule("2"), web)
	m.run("push", "n1", "--whole", "-y").wantExit(exitPartly)
	m.run("why", "site", "n1").wantStdout("n1 runs part of sha256:" + cli.ShortID(siteModule("2").Digest) + " (site/files)")
	m.run("why", "web", "n1").wantStdout("n1 runs sha256:" + cli.ShortID(web.Digest))
	m.run("plan").wantStdout("± retry", "site/run")
}
