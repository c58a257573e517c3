//go:build compat

package compat

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/released"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

var installerPrograms = []string{"mesh", "mesh-genesis", "mesh-host", "mesh-registry"}

// checkout is a source directory of Mesh with its programs in bin/.
type checkout string

func (c checkout) program(name string) string { return filepath.Join(string(c), "bin", name) }

// releasedCheckout returns a checkout of a release, built once and stored in the user's cache directory.
func releasedCheckout(t *testing.T, commit string) checkout {
	t.Helper()
	return checkout(testenv.ReleasedCheckout(t, commit, installerPrograms...))
}

// forEachRelease runs a subtest with the source directory of each release. It compiles nothing.
func forEachRelease(t *testing.T, test func(t *testing.T, dir string)) {
	t.Helper()
	for _, release := range released.All {
		t.Run(release.Name, func(t *testing.T) { test(t, testenv.ReleasedCheckout(t, release.Commit)) })
	}
}

// buildCurrentCheckout runs `make build` in the source tree under test and returns that tree.
func buildCurrentCheckout(t *testing.T) checkout {
	t.Helper()
	mustRun(t, repositoryRoot(t), "make", "build", "PROGRAMS="+strings.Join(installerPrograms, " "))
	return checkout(repositoryRoot(t))
}

func repositoryRoot(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../..")
	must(t, err)
	return dir
}

// mustRun runs a command that must succeed and returns its standard output.
func mustRun(t *testing.T, dir, name string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(name, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(text)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func assertEqual(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s:\n%s\nwant:\n%s", what, got, want)
	}
}
