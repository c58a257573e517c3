package appdata

import (
	"os"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestPointLeavesOutVolumesOverItsLimit(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	n := newNode(t, "", volumePart("uploads"), volumePart("sqlite"))
	for name, size := range map[string]int{"uploads": 200_000, "sqlite": 50_000} {
		dir, err := n.Volume(t.Context(), "", name, true)
		n.must(err)
		n.must(os.WriteFile(dir+"/file", make([]byte, size), 0o600))
	}
	n.in.Point = "point"
	n.in.MaxFileBytes = 100_000
	n.do(command.BackupSave)
	if len(n.in.Parts) != 1 || n.in.Parts[0].Name != "sqlite" {
		t.Errorf("saved %v, want only the volume sqlite", n.in.Parts)
	}
	if want := []string{"volume uploads on n1"}; !slices.Equal(n.leftOut, want) {
		t.Errorf("left out %q, want %q", n.leftOut, want)
	}
}
