package appbackup

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/backupindex"
	"github.com/mesh-control/mesh/schema"
)

func TestIndexListsTheSnapshotOfEachExtraDatabase(t *testing.T) {
	t.Parallel()
	parts := []api.BackupPart{
		{Kind: api.PartDatabase, Name: "shop", Snapshot: "a", Bytes: 7, Extras: []api.ExtraDatabase{
			{Name: "cache", Snapshot: "b", Bytes: 2, Roles: []string{"reader"}}, {Name: "queue", Snapshot: "c", Bytes: 4, Extensions: []string{"vector"}},
		}},
		{Kind: api.PartVolume, Name: "files", Snapshot: "d", Bytes: 8},
	}
	flat, listed := backupindex.Flatten(parts), ""
	for _, part := range flat {
		listed += fmt.Sprint(part.Snapshot, part.Bytes)
	}
	if got := backupindex.Nest(flat); listed != "a1b2c4d8" || !reflect.DeepEqual(got, parts) {
		t.Errorf("the index lists %s and is read as %+v, want a1b2c4d8 and %+v", listed, got, parts)
	}
}

func TestExtraDatabaseIsNeverOmittedSilently(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	index := &m.stored["shop"][0]
	index.Parts[0].Extras = []api.ExtraDatabase{{Name: "queue", Snapshot: "0"}}
	index.Parts = backupindex.Flatten(index.Parts)
	m.finish(do(m, api.BackupScan, api.BackupModuleIn{Module: "shop"}))
	m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0], api.RunFailed, "shop__queue has disappeared", "--allow-empty")
	m.wantEnd(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop", AllowEmpty: true}).Runs[0], api.RunSucceeded)

	plan := do(m, api.BackupImport, api.DatabaseImportIn{Module: "shop", Extra: "queue", DryRun: true})
	for _, want := range []string{"back up database shop to a restore point", "replace database shop__queue on"} {
		if !strings.Contains(fmt.Sprint(plan.Steps), want) {
			t.Errorf("steps of an import = %v, want %q", plan.Steps, want)
		}
	}

	m.record(application("shop", "2", withVolume, func(next *schema.Manifest) {
		next.Requires = append(next.Requires, schema.Requirement{Name: "mysql", Optional: true, Databases: &[]string{"queue"}})
	}))
	m.release(api.ReleaseIn{Module: "shop"})
	rolledBack := command.BackupPart{Provider: "mesh-mysql", Tool: "/mesh-mysql"}
	err := checkSavesExtras(t.Context(), m.Store, "shop", step{Action: command.BackupSave.Name, Node: "n2"}, rolledBack)
	if !strings.Contains(fmt.Sprint(err), "too old to save extra databases") {
		t.Errorf("save with an older provider: err = %v, want a refusal", err)
	}
}
