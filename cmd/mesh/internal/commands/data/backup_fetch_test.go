package data

import (
	"reflect"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestListedBackupsLoseNoField(t *testing.T) {
	part := api.BackupPart{Kind: api.PartMesh, Name: "lab", Node: "n1", Snapshot: "aa11", Bytes: 42}
	want := api.DataBackup{ID: "run", Time: time.Unix(1, 2), Parts: []api.BackupPart{part}, Location: "/mnt/backups", Stale: true}
	for field, value := range reflect.ValueOf(want).Fields() {
		if value.IsZero() {
			t.Errorf("the example does not set %s", field.Name)
		}
	}
	stored := backupstore.Backup{ID: want.ID, Time: want.Time, Stale: true, Parts: []backupstore.Part{{
		Kind: part.Kind, Name: part.Name, Node: part.Node, Provider: part.Provider,
		Snapshot: part.Snapshot, Bytes: part.Bytes, Extensions: part.Extensions, Live: string(part.Live),
	}}}
	if got := listedBackups(want.Location, []backupstore.Backup{stored, stored}).Backups; !reflect.DeepEqual(got, []api.DataBackup{want, want}) {
		t.Errorf("backups = %+v, want twice %+v", got, want)
	}
}
