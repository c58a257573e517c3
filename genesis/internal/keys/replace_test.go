package keys

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/pki"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestReplacementSharesNoKeyAndKeepsTheInstallationsChoices(t *testing.T) {
	live := layout.Layout{Dir: t.TempDir()}
	staged := layout.Layout{Dir: live.StagedKeysDir()}
	old := must(LoadOrCreate(live, "mesh"))
	must(0, os.Remove(live.KeyFile(safeDefaultsFile))) // as an earlier release has installed it
	must(0, os.WriteFile(live.Path(external.File), []byte("{}"), 0o600))
	must(old.CreateReplacement(staged, "mesh"))
	must(0, Exchange(live, staged))

	if must(Load(live)).HasSafeDefaults() {
		t.Error("the replacement has turned on the safe defaults")
	}
	if got, want := string(must(os.ReadFile(live.RetiredCAsFile()))), pki.Fingerprint(old.CA.Cert)+"\n"; got != want {
		t.Errorf("retired CAs = %q, want %q", got, want)
	}
	for _, entry := range must(os.ReadDir(staged.KeyFile(""))) {
		same := bytes.Equal(must(os.ReadFile(staged.KeyFile(entry.Name()))), must(os.ReadFile(live.KeyFile(entry.Name()))))
		if want := entry.Name() == filepath.Base(external.File); same != want {
			t.Errorf("%s is unchanged: %t, want %t", entry.Name(), same, want)
		}
	}
}
