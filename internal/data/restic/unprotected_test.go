package restic

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestUnprotectedRepositoryReturnsItsFiles(t *testing.T) {
	testenv.RequireInstalled(t, "restic")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	repository := Repository{Location: filepath.Join(t.TempDir(), "new"), Password: PublicPassword}
	source, restored := filepath.Join(t.TempDir(), "note"), t.TempDir()
	must(os.WriteFile(source, []byte("monday"), 0o600))
	must(EnsureUnprotected(repository.Location))
	saved, err := repository.BackUpPath(t.Context(), Labels{Host: "n1"}, source)
	must(err)
	must(EnsureUnprotected(repository.Location))

	must(repository.Check(t.Context(), 100))
	must(repository.Restore(t.Context(), saved.Snapshot, restored))
	if got, _ := os.ReadFile(filepath.Join(restored, "note")); string(got) != "monday" {
		t.Errorf("restored file = %q, want monday", got)
	}
}
