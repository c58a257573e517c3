package appbackup

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

func TestRestoreFromAnotherModule(t *testing.T) {
	m := newMesh(t)
	m.serving = true
	m.tick()
	m.serving = false
	m.backUp()
	m.record(application("staging", "1", withVolume))
	m.assignAndDeploy(api.AssignIn{Module: "staging"}, "n4")
	into := func(module string) api.RestoreIn {
		return api.RestoreIn{Module: module, FromModule: "shop"}
	}
	wantError(m, api.BackupRestore, into("worker"), "no place") // it shares the database of shop
	wantError(m, api.BackupRestore, into("unknown"), "not deployed")

	for operator, modules := range map[string][]string{"source": {"shop"}, "destination": {"staging"}, "both": {"shop", "staging"}} {
		m.exec(`INSERT INTO mesh.operators (name, token_sha256, actions) VALUES ($1, sha256($2), '{}')`, operator, []byte(operator))
		m.exec(`INSERT INTO mesh.grants (operator, role, scope, granted_by) SELECT $1, 'admin', 'module/' || unnest($2::text[]), ''`, operator, modules)
	}
	for _, operator := range []string{"source", "destination"} {
		if _, err := api.BackupRestore.Do(t.Context(), m.As(extension.Caller{Name: operator}), into("staging")); !strings.Contains(fmt.Sprint(err), "lacks permission") {
			t.Fatalf("restore by the administrator of the %s: error = %v, want a lack of permission", operator, err)
		}
	}
	run, err := api.BackupRestore.Do(t.Context(), m.As(extension.Caller{Name: "both"}), into("staging"))
	m.check(err)
	if run = m.wantEnd(run, api.RunSucceeded); run.RestorePoint == "" || slices.Contains(m.log, "n1 stop shop") {
		t.Errorf("restore point = %q after %q, want one, and shop left running", run.RestorePoint, m.log)
	}
	for name, copies := range map[string][2][]int{
		"database": {m.hosts["n2"].data["database staging"], m.hosts["n2"].data["database shop"]},
		"volume":   {m.hosts["n4"].data["volume staging/files"], m.hosts["n1"].data["volume shop/files"]},
	} {
		if len(copies[0]) == 0 || !slices.Equal(copies[0], copies[1]) {
			t.Errorf("%s of staging = %v, want the writes of shop, %v", name, copies[0], copies[1])
		}
	}
}

func TestRestoreFromAnotherModuleMatchesPathsAndSparesSharedOnes(t *testing.T) {
	m := newEmptyMesh(t)
	for _, module := range []string{"shop", "staging"} {
		m.record(application(module, "1", func(manifest *schema.Manifest) {
			manifest.Resources[0].Mounts = []schema.Mount{{Source: "/srv/" + module + "/data", Target: "/data"}, {Source: "/srv/common", Target: "/common"}}
		}))
		m.assignAndDeploy(api.AssignIn{Module: module}, "n1")
	}
	p, err := newPlanner(t.Context(), m.Store, settings{})
	m.check(err)
	for name, want := range map[string]string{"/srv/shop/data": "replace path /srv/staging/data", "/srv/common": "shop also uses"} {
		backup := api.DataBackup{Parts: []api.BackupPart{{Kind: api.PartPath, Name: name, Node: "n1"}}}
		got := fmt.Sprint(p.planFromModule(t.Context(), api.RestoreIn{Module: "staging", FromModule: "shop"}, backup))
		if !strings.Contains(got, want) {
			t.Errorf("plan for %s = %s, want %q", name, got, want)
		}
	}
}

func TestRenamedModuleGetsTheSecretsOfItsData(t *testing.T) {
	m, _ := newVersionedMesh(t)
	m.record(application("store", "1", withVolume, withSecrets))
	m.assignAndDeploy(api.AssignIn{Module: "store"}, "n4")
	original := m.versionOn("store", "n4")
	wantSecrets := func(when string, want shopVersion) {
		t.Helper()
		if got := m.versionOn("store", "n4"); got.own != want.own || got.shared != want.shared || got.own == "" {
			t.Errorf("%s, store runs with %+v, want the secrets of %+v", when, got, want)
		}
	}
	in := api.RestoreIn{Module: "store", FromModule: "shop"}
	m.wantEnd(do(m, api.BackupRestore, in), api.RunSucceeded, "if shop encrypted data with own or shared, add --with-secrets")
	wantSecrets("after a copy of the data", original)

	in.WithSecrets = true
	wantError(m, api.BackupRestore, in, "secret own, which n4 cannot open")
	rehearsal := in
	rehearsal.DryRun = true
	restorer := m.As(extension.Caller{Name: "restorer", Actions: []string{api.BackupRestore.Action}})
	if _, err := api.BackupRestore.Do(t.Context(), restorer, rehearsal); !strings.Contains(fmt.Sprint(err), api.ConfigGet.Action) {
		t.Errorf("error without the permission to reveal secrets = %v, want it named", err)
	}
	var err error
	in.Secrets, err = apiclient.Reseal(recoveryKey, "shop", do(m, api.BackupRestore, rehearsal).Secrets)
	m.check(err)

	m.broken = "n4 start store"
	m.wantEnd(do(m, api.BackupRestore, in), api.RunFailed)
	wantSecrets("after a failed restore", original)
	run := m.wantEnd(do(m, api.BackupRestore, in), api.RunSucceeded)
	wantSecrets("after the restore", m.shopOn("n1"))
	m.wantEnd(do(m, api.BackupRestore, api.RestoreIn{Module: "store", Backup: run.RestorePoint}), api.RunSucceeded)
	wantSecrets("after the undo", original)
}
