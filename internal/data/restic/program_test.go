package restic

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// emptyMachine hides this machine's programs, and returns the only directory in the PATH.
func emptyMachine(t *testing.T) string {
	original := hostPackageDir
	t.Cleanup(func() { hostPackageDir = original })
	hostPackageDir = t.TempDir()
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	return dir
}

func installVersion(t *testing.T, file, version string) {
	t.Helper()
	if err := os.WriteFile(file, []byte("#!/bin/sh\necho restic "+version), 0o700); err != nil {
		t.Fatal(err)
	}
}

func TestPackagedProgramIsPreferred(t *testing.T) {
	bin := emptyMachine(t)
	installVersion(t, filepath.Join(bin, "restic"), "0.19.0")
	for _, dir := range []string{hostPackageDir, bin} {
		want := filepath.Join(dir, packagedName)
		installVersion(t, want, "0.18.1")
		if got, err := findProgram(); got != want {
			t.Errorf("program = %q, %v; want %q", got, err, want)
		}
	}
}

func TestMissingProgramIsExplained(t *testing.T) {
	emptyMachine(t)
	for _, err := range []error{Repository{}.Ensure(t.Context()), EnsureUnprotected(t.TempDir())} {
		if !errors.Is(err, ErrNotInstalled) || !strings.Contains(err.Error(), remedyInstall) {
			t.Errorf("error = %v, want %v and the remedy", err, ErrNotInstalled)
		}
	}
}

func TestOldProgramKeepsWorking(t *testing.T) {
	installVersion(t, filepath.Join(emptyMachine(t), "restic"), "0.12.1")
	if err := (Repository{}).Ensure(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestFailureNamesAnUnsupportedVersion(t *testing.T) {
	for version, want := range map[string]bool{"0.12.1": true, "0.14.0": false, "1.0.0": false} {
		t.Run(version, func(t *testing.T) {
			dir := emptyMachine(t)
			script := "#!/bin/sh\nif [ $1 = version ]; then echo restic " + version + "; else echo 'Fatal: unsupported repository version' >&2; exit 1; fi"
			if err := os.WriteFile(filepath.Join(dir, "restic"), []byte(script), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := (Repository{}).Ensure(t.Context()); err == nil || strings.Contains(err.Error(), "0.14 or later") != want {
				t.Errorf("error = %v, want the version blamed: %t", err, want)
			}
		})
	}
}
