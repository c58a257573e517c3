package layer

import (
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
)

func TestFindUnstoredReportsAChangeThatTheEngineDoesNotReturn(t *testing.T) {
	for name, job := range map[string]Opener{
		"not found":     tree{}.open,
		"empty archive": openEmptyArchive,
	} {
		t.Run(name, func(t *testing.T) {
			v := Volume{Path: "/db.json", Dir: t.TempDir()}
			changes := engine.Layer{Changes: []engine.Change{{Path: v.Path, Modified: time.Now()}}}
			got, err := v.FindUnstored(changes, job, Startup{})
			if err != nil {
				t.Fatal(err)
			}
			if want := []string{v.Path}; !slices.Equal(got, want) {
				t.Errorf("unstored files = %q, want %q", got, want)
			}
		})
	}
}
