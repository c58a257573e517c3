package input

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestReadFileEnforcesTheLimit(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte("four"), 0o600); err != nil {
		t.Fatal(err)
	}
	if data, err := ReadFile(name, 4); err != nil || string(data) != "four" {
		t.Errorf("ReadFile at the limit = %q, %v, want four", data, err)
	}
	for name, size := range map[string]int64{name: 4, "/dev/zero": 0} {
		var large *TooLargeError
		if _, err := ReadFile(name, 3); !errors.As(err, &large) || large.Size != size {
			t.Errorf("ReadFile(%s) = %v, want a TooLargeError with size %d", name, err, size)
		}
	}
}
