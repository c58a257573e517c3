package host

import (
	"os"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/files"
)

func TestStateWriterStoresReportsWithoutReplacingTheStateFile(t *testing.T) {
	t.Parallel()
	layout := Layout{State: t.TempDir()}
	var writer stateWriter
	for _, step := range []struct {
		name                           string
		sequence, applied, inStateFile int64
	}{
		{"first save", 1, 1, 1},
		{"first report", 2, 1, 1},
		{"later report", 3, 1, 1},
		{"other change", 4, 2, 4},
		{"report after the change", 5, 2, 4},
	} {
		want := state{Sequence: step.sequence, Applied: step.applied, Serving: time.Unix(step.sequence, step.sequence%3)}
		if err := writer.save(layout, want); err != nil {
			t.Fatal(err)
		}
		got, err := loadState(layout)
		if err != nil || got.Sequence != want.Sequence || got.Applied != want.Applied || !got.Serving.Equal(want.Serving) {
			t.Errorf("%s: loadState() = %+v, %v; want %+v", step.name, got, err, want)
		}
		if err := files.ReadJSON(layout.statePath(stateFile), &got); err != nil || got.Sequence != step.inStateFile {
			t.Errorf("%s: sequence in the state file = %d, %v; want %d", step.name, got.Sequence, err, step.inStateFile)
		}
	}
	if err := os.WriteFile(layout.statePath(lastReportFile), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := loadState(layout); err != nil || got.Sequence <= 5 || got.Serving.Unix() <= 5 || got.Applied != 2 {
		t.Errorf("after damage: loadState() = %+v, %v; want generation 2, and a later sequence and time", got, err)
	}
}
