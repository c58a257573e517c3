package backupstore

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/data/restic"
)

func TestVersionsUseOnlyTheSnapshotsThatARecordNames(t *testing.T) {
	snapshots := []restic.Snapshot{
		{ID: "aa00"}, {ID: "bb00"}, {ID: "truncated"},
		{ID: "cc00", Tags: []string{"record-old", "uses=images-1=aa", "uses=source-1=bb"}},
		{ID: "dd00", Tags: []string{"record-new", "uses=images-1=aa", "uses=source-2=deleted"}},
	}
	for object, want := range map[string][]string{"images-1": {"aa"}, "record-new": {"dd00"}, "source-2": nil, "images-2": nil} {
		if got := (Versions{snapshots: snapshots}).find(object); !slices.Equal(got, want) {
			t.Errorf("snapshots of %s = %q, want %q", object, got, want)
		}
	}
	kept := versionSnapshots(snapshots, []Backup{{ID: "new"}})
	if slices.Sort(kept); !slices.Equal(kept, []string{"aa", "dd00", "deleted"}) {
		t.Errorf("snapshots that the newer backup needs = %q, want its record and what that uses", kept)
	}
}
