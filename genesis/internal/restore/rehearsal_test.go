package restore

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/schema"
)

func TestRunRefusesToResumeInTheOtherMode(t *testing.T) {
	for want, began := range map[string]bool{"pass --rehearse": true, "omit --rehearse": false} {
		t.Run(want, func(t *testing.T) {
			in := &installation.Installation{Dir: t.TempDir()}
			if err := fsutil.WriteJSON(in.Layout().RestoreStateFile(), restoreState{Backup: "id", Recovers: true, Rehearsal: began}); err != nil {
				t.Fatal(err)
			}
			err := Run(t.Context(), in, Steps{}, Options{From: t.TempDir(), Rehearse: !began})
			if !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("error = %v, want %q", err, want)
			}
		})
	}
}

func TestCheckRehearsable(t *testing.T) {
	current := backupfile.Summary{KnowsRehearsals: true}
	outside := external.Services{Database: schema.Credential{URL: "postgres://db.example.test/mesh"}}
	for want, err := range map[string]error{
		"<nil>":                    checkRehearsable(current, true, external.Services{}),
		"does not know --rehearse": checkRehearsable(backupfile.Summary{}, true, external.Services{}),
		"lacks the images":         checkRehearsable(current, false, external.Services{}),
		"uses external servers":    checkRehearsable(current, true, outside),
	} {
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}
