package restore

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
)

func TestRestoreTakesAMissingPartFromAnOlderBackup(t *testing.T) {
	var out strings.Builder
	in := &installation.Installation{Out: &out}
	r := restorer{Installation: in, target: &backupTarget{backups: []backupstore.Backup{
		{ID: "new", Parts: []backupstore.Part{{Name: recovery.PartState, Snapshot: "new state"}}},
		{ID: "old", Parts: []backupstore.Part{{Name: recovery.PartState, Snapshot: "old state"}, {Name: recovery.PartImages, Snapshot: "old images"}}},
	}}}
	for name, want := range map[string]string{recovery.PartState: "new state", recovery.PartImages: "old images", recovery.PartRepositories: ""} {
		out.Reset()
		got := r.choosePart(name).Snapshot
		if wantWarning := name != recovery.PartState; got != want || (out.Len() > 0) != wantWarning {
			t.Errorf("%s: snapshot = %q with the output %q, want %q with a warning: %v", name, got, &out, want, wantWarning)
		}
	}
}
