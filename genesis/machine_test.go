package genesis_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/build/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// machine is an isolated test environment: an air-gapped network namespace with its own container engine,
// installation directory and TMPDIR.
type machine struct {
	t                         *testing.T
	netns, dir, engine, proxy string
	dockerd                   *exec.Cmd
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	testenv.RequirePrivileges(t)
	for _, program := range []string{"ip", "nsenter", "dockerd", "iptables-save"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed", program)
		}
	}
	m := &machine{t: t, dir: traversableTempDir(t)}
	// All engines and all hosts on a machine share these directories until the next boot. The first to need one creates it.
	m.mustRun(exec.Command("mkdir", "-p", "/run/containerd", "/run/mesh-host"))
	name := "gen" + strings.ToLower(rand.Text()[:8])
	m.netns = "/run/netns/" + name
	m.mustRun(exec.Command("ip", "netns", "add", name))
	t.Cleanup(func() { m.mustRun(exec.Command("ip", "netns", "delete", name)) })
	m.mustRun(m.command("ip", "link", "set", "lo", "up"))
	m.startEngine()
	t.Cleanup(func() {
		m.stopEngine()
		for _, mount := range m.mountPoints() {
			_ = syscall.Unmount(mount, syscall.MNT_DETACH)
		}
	})
	// The machine has no internet access, so download the Go modules in advance.
	m.downloadGoModules()
	return m
}

// command returns a command that runs in the machine's network namespace, with the local module cache as
// GOPROXY.
func (m *machine) command(name string, args ...string) *exec.Cmd {
	return m.commandContext(context.Background(), name, args...)
}

func (m *machine) commandContext(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + m.netns, "--", name}, args...)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+m.tempDir(), "GOPROXY="+m.proxy, "GOSUMDB=off")
	return cmd
}

func (m *machine) tempDir() string { return filepath.Join(m.dir, "tmp") }

func (m *machine) mustRun(cmd *exec.Cmd) string {
	m.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Errorf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

// startEngine starts the machine's dockerd and waits until it responds.
func (m *machine) startEngine() {
	m.t.Helper()
	dir := filepath.Join(m.dir, "engine")
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.MkdirAll(m.tempDir(), 0o777)); err != nil {
		m.t.Fatal(err)
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		m.t.Fatal(err)
	}
	defer log.Close()
	m.engine = "unix://" + dir + "/s.sock"
	m.dockerd = m.command("dockerd", "--data-root", dir+"/data", "--exec-root", dir+"/exec", "--pidfile", dir+"/pid", "--host", m.engine)
	m.dockerd.Env = append(m.dockerd.Env, "TMPDIR="+dir) // keeps containerd's stack dumps out of the TMPDIR that the test checks for leftovers
	m.dockerd.Stdout, m.dockerd.Stderr = log, log
	if err := m.dockerd.Start(); err != nil {
		m.t.Fatal(err)
	}
	testenv.Eventually(m.t, testenv.Timeout, "the engine responds",
		func() bool { return exec.Command("docker", "--host", m.engine, "info").Run() == nil },
		func() string {
			text, _ := os.ReadFile(log.Name())
			return string(text)
		})
}

func (m *machine) stopEngine() {
	_ = m.dockerd.Process.Signal(syscall.SIGTERM)
	_ = m.dockerd.Wait()
}

// mountPoints returns the mounts under the machine's directory, innermost first.
func (m *machine) mountPoints() []string {
	text, _ := os.ReadFile("/proc/self/mounts")
	var found []string
	for line := range strings.Lines(string(text)) {
		if at := strings.Fields(line)[1]; strings.HasPrefix(at, m.dir+"/") {
			found = append(found, at)
		}
	}
	slices.Sort(found)
	slices.Reverse(found)
	return found
}

func (m *machine) downloadGoModules() {
	m.t.Helper()
	if _, err := pinned.Program(m.t.Context(), "buildkitd", os.Stderr); err != nil {
		m.t.Fatal(err)
	}
	out, err := exec.Command("go", "env", "GOMODCACHE").Output()
	if err != nil {
		m.t.Fatal(err)
	}
	m.proxy = "file://" + filepath.Join(strings.TrimSpace(string(out)), "cache", "download")
	err = filepath.WalkDir("..", func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && path != ".." && strings.HasPrefix(entry.Name(), ".") {
			return fs.SkipDir
		}
		if err != nil || entry.Name() != "go.mod" {
			return err
		}
		cmd := exec.Command("go", "mod", "download")
		cmd.Dir = filepath.Dir(path)
		m.mustRun(cmd)
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

// machineSnapshot is a set of lines that describe all machine state that an installation could change.
type machineSnapshot map[string]bool

func (p machineSnapshot) addLines(kind, lines string) {
	for line := range strings.Lines(lines) {
		p[kind+": "+strings.TrimSpace(line)] = true
	}
}

// takeSnapshot records files (including users, units and crontabs), processes, ports, network configuration,
// firewall rules and the engine's objects.
func (m *machine) takeSnapshot() machineSnapshot {
	m.t.Helper()
	p := machineSnapshot{}
	for _, root := range []string{"/etc", "/usr/local", "/opt", "/srv", "/lib/systemd", "/var/spool", m.dir} {
		p.addFiles(m, root, 100)
	}
	for _, root := range []string{"/", "/var/lib", "/run", "/var/log", "/root"} {
		p.addFiles(m, root, 1)
	}
	for kind, list := range map[string][]string{
		"containers": {"ps", "-aq"}, "images": {"images", "-aq"}, "volumes": {"volume", "ls", "-q"}, "networks": {"network", "ls", "--format", "{{.Name}}"},
	} {
		p.addLines(kind, m.mustRun(exec.Command("docker", append([]string{"--host", m.engine}, list...)...)))
	}
	var rules bytes.Buffer
	for line := range strings.Lines(m.mustRun(m.command("iptables-save"))) {
		if !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, ":") { // skip the firewall dump's timestamps and packet counters
			rules.WriteString(line)
		}
	}
	p.addLines("firewall", rules.String())
	p.addLines("route", m.mustRun(m.command("ip", "route")))
	p.addLines("address", m.mustRun(m.command("ip", "-brief", "address")))
	p.addLines("port", m.mustRun(m.command("ss", "-Hlntu")))
	for _, process := range processesWithDirInCommandLine(m.t, m.dir) {
		if !strings.Contains(process, "dockerd") && !strings.Contains(process, "containerd") {
			p.addLines("process", process)
		}
	}
	return p
}

func (p machineSnapshot) addFiles(m *machine, root string, depth int) {
	_ = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // removed during the walk
		}
		// Skip the container engine's data, and /run/wireguard, which end-to-end tests running at the same
		// time may create.
		if path == filepath.Join(m.dir, "engine") || path == "/run/wireguard" {
			return fs.SkipDir
		}
		relative, _ := filepath.Rel(root, path)
		info, err := entry.Info()
		if err != nil {
			return nil //nolint:nilerr // the file was removed during the walk
		}
		text := fmt.Sprintf("%s %s", path, info.Mode())
		if info.Mode().IsRegular() && depth > 1 {
			text += fmt.Sprintf(" %d %s", info.Size(), info.ModTime())
		}
		p.addLines("file", text)
		if entry.IsDir() && relative != "." && strings.Count(relative, "/") >= depth-1 {
			return fs.SkipDir
		}
		return nil
	})
}

// checkUnchanged fails the test for each difference between the machine and an earlier snapshot.
func (m *machine) checkUnchanged(before machineSnapshot) {
	m.t.Helper()
	after := m.takeSnapshot()
	for line := range after {
		if !before[line] {
			m.t.Errorf("added: %s", line)
			if id, image := strings.CutPrefix(line, "images: "); image {
				m.t.Log(m.mustRun(exec.Command("docker", "--host", m.engine, "image", "inspect", "--format", "{{json .}}", id)))
			}
		}
	}
	for line := range before {
		if !after[line] {
			m.t.Errorf("removed: %s", line)
		}
	}
}
