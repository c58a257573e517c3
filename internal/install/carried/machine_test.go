package carried

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMissingSharedLibraryIsNamed(t *testing.T) {
	t.Parallel()
	original, err := os.ReadFile("/bin/true")
	if err != nil {
		t.Fatal(err)
	}
	const missing = "libX.so.6"
	program := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(program, bytes.ReplaceAll(original, []byte("libc.so.6"), []byte(missing)), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := (System{}).newMinimalRootFS().addSharedLibraries(t.Context(), []string{program}); err == nil || !strings.Contains(err.Error(), missing+" is missing") {
		t.Errorf("error = %v, want it to name %s", err, missing)
	}
}
