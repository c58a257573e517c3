package appdata

import (
	"reflect"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestIndexConversionLosesNoField(t *testing.T) {
	part := api.BackupPart{
		Kind: api.PartDatabase, Name: "shop", Node: "n1", Provider: "postgres", Snapshot: "aa11", Bytes: 42, Extensions: []string{"postgis"},
		Roles: []string{"analyst"}, Live: api.LiveNoSpace, ICU: true, DatabasesOnly: true,
		Extras: []api.ExtraDatabase{{Name: "queue", Snapshot: "bb22", Bytes: 2, Extensions: []string{"citext"}, Roles: []string{"worker"}}},
	}
	want := api.DataBackup{ID: "run", Time: time.Unix(1, 2), Parts: []api.BackupPart{part, {Kind: api.PartVolume}}, Location: "/mnt/backups"}
	stored := storedBackup(command.BackupIn{
		Run: want.ID, Time: want.Time, Parts: []command.BackupPart{{BackupPart: want.Parts[0]}, {BackupPart: want.Parts[1]}},
	})
	stored.Writer = 1 // the store sets both
	stored.Stale = true
	want.Stale = true
	// A field that is added to one of the types fails here until the example and the conversion set it.
	for _, example := range []any{want, part, stored, stored.Parts[0]} {
		for field, value := range reflect.ValueOf(example).Fields() {
			if value.IsZero() {
				t.Errorf("%T.%s is not set", example, field.Name)
			}
		}
	}
	if got := apiBackups(want.Location, []backupstore.Backup{stored, stored}); !reflect.DeepEqual(got, []api.DataBackup{want, want}) {
		t.Errorf("backups = %+v, want twice %+v", got, want)
	}
}
