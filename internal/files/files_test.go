package files_test

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
)

func TestWriteReplacesLeftoverTempFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	name := filepath.Join(dir, "a.json")
	if err := files.WriteJSON(name, 1); err != nil {
		t.Fatal(err)
	}
	// Simulate a killed writer that left a partial, world-readable temporary file.
	if err := os.WriteFile(filepath.Join(dir, ".a.json.mesh-new"), []byte("hal"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := files.WriteJSON(name, 2); err != nil {
		t.Fatal(err)
	}
	var got int
	if err := files.ReadJSON(name, &got); err != nil || got != 2 {
		t.Errorf("ReadJSON = %d, %v; want 2", got, err)
	}
	left, err := os.ReadDir(dir)
	if err != nil || len(left) != 1 {
		t.Errorf("directory entries = %v, %v; want only a.json", left, err)
	}
	if info, err := os.Stat(name); err != nil || info.Mode() != 0o600 {
		t.Errorf("Stat = %v, %v; want mode 0600", info, err)
	}
	if err := files.ReadJSON(filepath.Join(dir, "never"), &got); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("ReadJSON of a missing file = %v, want fs.ErrNotExist", err)
	}
}

func TestExecuteRetriesWhileBinaryIsBusy(t *testing.T) {
	t.Parallel()
	name := filepath.Join(t.TempDir(), "program")
	file, err := os.OpenFile(name, os.O_CREATE|os.O_WRONLY, 0o755)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := file.WriteString("#!/bin/sh\necho ran\n"); err != nil {
		t.Fatal(err)
	}
	var out []byte
	tries := 0
	err = files.RetryWhileTextBusy(func() (err error) {
		if tries++; tries == 3 {
			file.Close()
		}
		out, err = exec.Command(name).Output()
		return err
	})
	if err != nil || string(out) != "ran\n" || tries < 3 {
		t.Errorf("output = %q after %d tries, error %v; want \"ran\" after at least 3", out, tries, err)
	}
}
