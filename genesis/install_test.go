package genesis_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

// copyPrograms returns a directory with private copies of the installer's binaries, which the test may
// modify.
func copyPrograms(t *testing.T) string {
	t.Helper()
	var paths []string
	for _, name := range []string{"mesh-host", "mesh-registry", "mesh-genesis"} {
		paths = append(paths, testenv.Program(t, "../cmd/"+name))
	}
	dir := t.TempDir()
	if out, err := exec.Command("cp", append(paths, dir)...).CombinedOutput(); err != nil {
		t.Fatalf("copy the programs: %v\n%s", err, out)
	}
	return dir
}

// traversableTempDir returns a temporary directory that, unlike t.TempDir, the postgres user can access.
func traversableTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "gen")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(dir, 0o711); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// processesWithDirInCommandLine lists the processes whose command line contains dir.
func processesWithDirInCommandLine(t *testing.T, dir string) []string {
	t.Helper()
	var found []string
	names, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err == nil && bytes.Contains(text, []byte(dir)) {
			found = append(found, strings.ReplaceAll(string(text), "\x00", " "))
		}
	}
	return found
}

func TestPreflightReportsEverythingAtOnce(t *testing.T) {
	t.Parallel()
	in := &genesis.Installer{
		Dir: t.TempDir(), Mesh: "gen", Node: "g1", Address: "nowhere", Engine: "unix:///nonexistent.sock", Source: "..", Programs: t.TempDir(), Out: &bytes.Buffer{},
	}
	err := in.Install(t.Context())
	if err == nil {
		t.Fatal("Install succeeded, want preflight failures")
	}
	if left, err := os.ReadDir(in.Dir); err != nil || len(left) > 0 {
		t.Errorf("directory contains %v, %v; want it empty", left, err)
	}
	for _, want := range []string{`"nowhere"`, "--address", "/nonexistent.sock", "mesh-host is not in", "mesh-registry is not in"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("error does not contain %q:\n%v", want, err)
		}
	}
}

// A user might pass a Mesh source checkout as --dir. Its subdirectories have the same names as the ones that
// the installer creates. Install must refuse, and uninstall must leave the checkout's files intact.
func TestInstallAndUninstallLeaveUnrelatedFiles(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"genesis/install.go", "registry/registry.go", "programs/mine"} {
		dir := t.TempDir()
		file := filepath.Join(dir, name)
		if err := errors.Join(os.Mkdir(filepath.Dir(file), 0o755), os.WriteFile(file, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		in := &genesis.Installer{Dir: dir, Address: "127.0.0.1", Source: "..", Engine: "unix:///nonexistent.sock", Out: &bytes.Buffer{}}
		if err := in.Install(t.Context()); err == nil || !strings.Contains(err.Error(), filepath.Dir(name)) || !strings.Contains(err.Error(), "another --dir") {
			t.Errorf("%s: Install error = %v, want the conflicting directory and a remedy", name, err)
		}
		out := &bytes.Buffer{}
		if err := genesis.Uninstall(t.Context(), dir, out); err != nil || !strings.Contains(out.String(), "no installation") {
			t.Errorf("%s: Uninstall = %v, output %q; want no installation found", name, err, out)
		}
		found, err := filepath.Glob(filepath.Join(dir, "*", "*"))
		if err != nil || !slices.Equal(found, []string{file}) {
			t.Errorf("%s: files = %v, %v; want only the original file", name, found, err)
		}
	}
}

func TestUninstallWithoutInstallation(t *testing.T) {
	t.Parallel()
	out := &bytes.Buffer{}
	if err := genesis.Uninstall(t.Context(), t.TempDir(), out); err != nil || !strings.Contains(out.String(), "no installation") {
		t.Errorf("Uninstall = %v, output %q; want no installation found", err, out)
	}
}
