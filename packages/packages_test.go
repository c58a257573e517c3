// Package packages_test builds the Debian packages, then installs, upgrades and removes them with dpkg in a
// temporary root.
package packages_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/ed25519"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// buildPackages builds the packages with the nfpm version that the Makefile pins.
func buildPackages(t *testing.T, version string) (files []string) {
	t.Helper()
	makefile, err := os.ReadFile("../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	nfpm := regexp.MustCompile(`(?m)^NFPM\s*:= (\S+)$`).FindSubmatch(makefile)
	if nfpm == nil {
		t.Fatal("NFPM is not set in the Makefile")
	}
	dir := t.TempDir()
	out, err := exec.Command("../scripts/packages", "--no-installer", string(nfpm[1]), version, dir, "linux/"+runtime.GOARCH).CombinedOutput()
	if err != nil {
		if strings.Contains(string(out), "dial tcp") {
			t.Skipf("nfpm cannot be fetched here: %s", out)
		}
		t.Fatalf("build the packages: %v\n%s", err, out)
	}
	if files, err = filepath.Glob(filepath.Join(dir, "*.deb")); err != nil || len(files) != 2 {
		t.Fatalf("packages = %v, %v; want two", files, err)
	}
	return files
}

// repackAsNextVersion repacks a package of v1.0.0 as v1.0.1, which is much faster than linking its programs again.
func repackAsNextVersion(t *testing.T, file string) string {
	t.Helper()
	const script = `dpkg-deb --raw-extract "$0" root
sed -i 's/^Version: .*/Version: 1.0.1/' root/DEBIAN/control
LC_ALL=C sed -i 's/v1\.0\.0/v1.0.1/g' root/usr/bin/*
dpkg-deb -Znone --build root next.deb`
	cmd := exec.Command("sh", "-ec", script, file)
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("repack %s: %v\n%s", file, err, out)
	}
	return filepath.Join(cmd.Dir, "next.deb")
}

// system is a temporary root directory with its own dpkg database.
type system struct {
	t    *testing.T
	root string
}

func newSystem(t *testing.T) *system {
	t.Helper()
	s := &system{t, t.TempDir()}
	for _, dir := range []string{"var/lib/dpkg/info", "var/lib/dpkg/updates"} {
		if err := os.MkdirAll(filepath.Join(s.root, dir), 0o755); err != nil { //nolint:gosec // dpkg's usual mode
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(s.root, "var/lib/dpkg/status"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	return s
}

// dpkg runs dpkg on the temporary root. Maintainer scripts find that root in DPKG_ROOT.
func (s *system) dpkg(args ...string) string {
	s.t.Helper()
	out, err := exec.Command("dpkg", append([]string{"--root=" + s.root, "--force-not-root", "--force-script-chrootless"}, args...)...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("dpkg %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (s *system) pathInRoot(name string) string { return filepath.Join(s.root, name) }

func (s *system) runProgram(program string, args ...string) string {
	s.t.Helper()
	out, err := exec.Command(s.pathInRoot(program), args...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, out)
	}
	return string(out)
}

func (s *system) readGzipFile(name string) string {
	s.t.Helper()
	file, err := os.Open(s.pathInRoot(name))
	if err != nil {
		s.t.Fatal(err)
	}
	defer file.Close()
	r, err := gzip.NewReader(file)
	if err != nil {
		s.t.Fatal(err)
	}
	text, err := io.ReadAll(r)
	if err != nil {
		s.t.Fatal(err)
	}
	return string(text)
}

func TestLongPackageUpgradeAndRemovalKeepHostRunning(t *testing.T) {
	testenv.RequireInstalled(t, "dpkg")
	const releaseURL = "https://forge.test/mesh/releases"
	t.Setenv("RELEASE_URL", releaseURL)
	s := newSystem(t)
	packages := buildPackages(t, "v1.0.0")
	s.dpkg(append([]string{"-i"}, packages...)...)
	if output := s.runProgram("usr/bin/mesh", "version"); !strings.Contains(output, "v1.0.0") {
		t.Errorf("mesh version = %s, want v1.0.0", output)
	}
	for _, program := range []string{"usr/bin/mesh-restic", "usr/lib/mesh-host/mesh-restic"} {
		if output := s.runProgram(program, "version"); !strings.HasPrefix(output, "restic ") {
			t.Errorf("%s version = %s, want restic's", program, output)
		}
	}
	if program, err := os.ReadFile(s.pathInRoot("usr/bin/mesh")); !bytes.Contains(program, []byte(releaseURL)) {
		t.Errorf("the CLI lacks RELEASE_URL, %s (read error: %v)", releaseURL, err)
	}
	for name, want := range map[string]string{
		"usr/share/man/man1/mesh-node-drain.1.gz": "Cordon a node",
		"usr/share/man/man1/mesh-host-join.1.gz":  ".TH",
		"usr/share/doc/mesh/changelog.gz":         "# Changelog",
	} {
		if !strings.Contains(s.readGzipFile(name), want) {
			t.Errorf("%s does not contain %q", name, want)
		}
	}
	for _, name := range []string{
		"usr/share/bash-completion/completions/mesh", "usr/share/zsh/vendor-completions/_mesh-host", "usr/share/fish/vendor_completions.d/mesh.fish",
		"usr/share/doc/mesh-host/copyright", "usr/lib/systemd/system/mesh-host.service",
	} {
		if info, err := os.Stat(s.pathInRoot(name)); err != nil || info.Size() == 0 || info.Mode().Perm() != 0o644 {
			t.Errorf("%s: error %v, info %+v; want a non-empty file with mode 0644", name, err, info)
		}
	}
	script := ". " + s.pathInRoot("usr/share/bash-completion/completions/mesh") + " && complete -p mesh"
	if out, err := exec.Command("bash", "-c", script).CombinedOutput(); err != nil {
		t.Errorf("load bash completions: %v\n%s", err, out)
	}

	node := filepath.Join(t.TempDir(), "node")
	public, _, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	layout := host.NewLayout(node)
	if err := host.SaveConfig(layout.ConfigFile(), host.Config{Mesh: "test", Node: "n1", DeclarationKey: public}); err != nil {
		t.Fatal(err)
	}
	s.runProgram("usr/bin/mesh-host", "run", "--root", node, "--detach")
	t.Cleanup(func() {
		if _, err := host.StopRunning(context.Background(), layout); err != nil {
			t.Error(err)
		}
	})
	pid := host.Running(layout)
	s.dpkg("-i", repackAsNextVersion(t, packages[0]), repackAsNextVersion(t, packages[1]))
	if output := s.runProgram("usr/bin/mesh-host", "--version"); !strings.Contains(output, "v1.0.1") || host.Running(layout) != pid {
		t.Errorf("after the upgrade, host pid = %d, want %d; version = %s, want v1.0.1", host.Running(layout), pid, output)
	}
	if err := host.SaveConfig(s.pathInRoot("var/lib/mesh/host/config.json"), host.Config{Mesh: "test", Node: "n1", DeclarationKey: public}); err != nil {
		t.Fatal(err)
	}
	if output := s.dpkg("--purge", "mesh", "mesh-host"); !strings.Contains(output, "this machine is a node of a mesh") {
		t.Errorf("purge did not warn that the machine is a node:\n%s", output)
	}
	if host.Running(layout) != pid || pid == 0 {
		t.Errorf("after the purge, host pid = %d, want %d", host.Running(layout), pid)
	}
	if _, err := os.Stat(s.pathInRoot("var/lib/mesh/host/config.json")); err != nil {
		t.Errorf("purge removed the node's configuration: %v", err)
	}
	if left, _ := filepath.Glob(s.pathInRoot("usr/bin/*")); len(left) > 0 {
		t.Errorf("binaries remain after the purge: %v", left)
	}
}
