package genesis

import (
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/journal"
)

// interruptedRestore returns an installation whose restore was interrupted in the given phase.
func interruptedRestore(t *testing.T, phase string) *Installer {
	t.Helper()
	in := &Installer{Dir: t.TempDir(), Mesh: "gen", Node: "g1"}
	if err := fsutil.WriteJSON(in.layout().RestoreStateFile(), map[string]string{"backup": "a"}); err != nil {
		t.Fatal(err)
	}
	if err := journal.Append(in.layout(), journal.Entry{Phase: phase, Begun: true, At: time.Now()}); err != nil {
		t.Fatal(err)
	}
	return in
}

func TestStatusShowsRestorePhases(t *testing.T) {
	t.Parallel()
	in := interruptedRestore(t, "preflight")
	var output strings.Builder
	if err := Status(t.Context(), in.Dir, &output); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"\nmodules ", "preflight is not done (interrupted); run mesh-genesis restore again"} {
		if !strings.Contains(output.String(), want) {
			t.Errorf("output does not contain %q:\n%s", want, &output)
		}
	}
	if _, later, _ := strings.Cut(output.String(), "\nbuilder "); !strings.Contains(later, "\ninit build ") {
		t.Errorf("output does not list init build after builder, where a restore runs it:\n%s", &output)
	}
}

// If Install accepted an unfinished restore, it would create a new mesh from the restored keys and a partly
// loaded database.
func TestInstallRejectsUnfinishedRestore(t *testing.T) {
	t.Parallel()
	in := interruptedRestore(t, "database")
	if err := in.Install(t.Context()); err == nil || !strings.Contains(err.Error(), "mesh-genesis restore again") {
		t.Errorf("err = %v, want advice to resume the restore", err)
	}
}
