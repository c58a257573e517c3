package restore

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
)

func TestRestoreReplacesOnlyTheControlPlaneOfAnotherRelease(t *testing.T) {
	t.Parallel()
	own := map[string]string{"controller": "new", "catalogue": "new", "builder": "new"}
	backup := backupfile.Summary{Rebuilt: []backupfile.Module{{Module: "host"}, {Module: "shop"}}}
	for name, c := range map[string]struct {
		backedUp map[string]string
		want     []string
	}{
		"this release":      {own, nil},
		"earlier release":   {map[string]string{"controller": "old", "catalogue": "old", "builder": "old"}, []string{"controller", "catalogue", "builder", "host"}},
		"no builder":        {map[string]string{"controller": "old", "catalogue": "old"}, []string{"controller", "catalogue", "host"}},
		"an earlier server": {map[string]string{"controller": "new", "catalogue": "new", "postgres": "old"}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			if got := modulesToReplace(backup, c.backedUp, own); !slices.Equal(got, c.want) {
				t.Errorf("modules = %q, want %q", got, c.want)
			}
		})
	}
}
