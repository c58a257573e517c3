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

	"github.com/mesh-control/mesh/internal/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/testenv"
)

// machine is one that nobody else uses: a network of its own without any way out, in which an engine of
// its own runs, and directories of its own for what is installed and for temporary files.
type machine struct {
	t                         *testing.T
	netns, dir, engine, proxy string
	dockerd                   *exec.Cmd
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	if testing.Short() {
		t.Skip("raises a whole mesh: servers, builds, an engine")
	}
	if os.Getuid() != 0 {
		t.Skip("makes a network of its own, which takes root")
	}
	for _, program := range []string{"ip", "nsenter", "dockerd", "iptables-save"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("there is no %s here", program)
		}
	}
	m := &machine{t: t, dir: reachable(t)}
	name := "gen" + strings.ToLower(rand.Text()[:8])
	m.netns = "/run/netns/" + name
	m.must(exec.Command("ip", "netns", "add", name))
	t.Cleanup(func() { m.must(exec.Command("ip", "netns", "delete", name)) })
	m.must(m.command("ip", "link", "set", "lo", "up"))
	m.startEngine()
	t.Cleanup(func() {
		m.stopEngine()
		for _, mount := range m.mounts() {
			_ = syscall.Unmount(mount, syscall.MNT_DETACH)
		}
	})
	// What the mesh's modules are compiled from is fetched before the way out is gone.
	m.fetchModules()
	return m
}

// command runs in the machine's network. It sees no clients of the caller's engine, and Go asks its
// own cache for modules.
func (m *machine) command(name string, args ...string) *exec.Cmd {
	return m.commandContext(context.Background(), name, args...)
}

func (m *machine) commandContext(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + m.netns, "--", name}, args...)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+m.temporary(), "GOPROXY="+m.proxy, "GOSUMDB=off")
	return cmd
}

func (m *machine) temporary() string { return filepath.Join(m.dir, "tmp") }

func (m *machine) must(cmd *exec.Cmd) string {
	m.t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		m.t.Errorf("%s: %v\n%s", strings.Join(cmd.Args, " "), err, out)
	}
	return string(out)
}

// startEngine has the machine's engine run, until stopEngine.
func (m *machine) startEngine() {
	m.t.Helper()
	dir := filepath.Join(m.dir, "engine")
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.MkdirAll(m.temporary(), 0o777)); err != nil {
		m.t.Fatal(err)
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		m.t.Fatal(err)
	}
	defer log.Close()
	m.engine = "unix://" + dir + "/s.sock"
	m.dockerd = m.command("dockerd", "--data-root", dir+"/data", "--exec-root", dir+"/exec", "--pidfile", dir+"/pid", "--host", m.engine)
	m.dockerd.Env = append(m.dockerd.Env, "TMPDIR="+dir) // containerd dumps its stacks there if it is slow to stop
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

// mounts are those beneath the machine's directory, the innermost first.
func (m *machine) mounts() []string {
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

func (m *machine) fetchModules() {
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
		m.must(cmd)
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

// picture is everything of a machine that an installation could change, a line for each.
type picture map[string]bool

func (p picture) add(what, lines string) {
	for line := range strings.Lines(lines) {
		p[what+": "+strings.TrimSpace(line)] = true
	}
}

// picture looks at files (with them users, units and crontabs), processes, ports, network and firewall,
// and at everything the engine has.
func (m *machine) picture() picture {
	m.t.Helper()
	p := picture{}
	for _, root := range []string{"/etc", "/usr/local", "/opt", "/srv", "/lib/systemd", "/var/spool", m.dir} {
		p.files(m, root, 100)
	}
	for _, root := range []string{"/", "/var/lib", "/run", "/var/log", "/root"} {
		p.files(m, root, 1)
	}
	for kind, list := range map[string][]string{
		"containers": {"ps", "-aq"}, "images": {"images", "-aq"}, "volumes": {"volume", "ls", "-q"}, "networks": {"network", "ls", "--format", "{{.Name}}"},
	} {
		p.add(kind, m.must(exec.Command("docker", append([]string{"--host", m.engine}, list...)...)))
	}
	var rules bytes.Buffer
	for line := range strings.Lines(m.must(m.command("iptables-save"))) {
		if !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, ":") { // dates and counters
			rules.WriteString(line)
		}
	}
	p.add("firewall", rules.String())
	p.add("route", m.must(m.command("ip", "route")))
	p.add("address", m.must(m.command("ip", "-brief", "address")))
	p.add("port", m.must(m.command("ss", "-Hlntu")))
	for _, process := range ours(m.t, m.dir) {
		if !strings.Contains(process, "dockerd") && !strings.Contains(process, "containerd") {
			p.add("process", process)
		}
	}
	return p
}

func (p picture) files(m *machine, root string, depth int) {
	_ = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // it went while it was looked at
		}
		// The e2e tests run at the same time, and their tunnel creates /run/wireguard.
		if path == filepath.Join(m.dir, "engine") || path == "/run/wireguard" {
			return fs.SkipDir
		}
		relative, _ := filepath.Rel(root, path)
		info, err := entry.Info()
		if err != nil {
			return nil //nolint:nilerr // as above
		}
		text := fmt.Sprintf("%s %s", path, info.Mode())
		if info.Mode().IsRegular() && depth > 1 {
			text += fmt.Sprintf(" %d %s", info.Size(), info.ModTime())
		}
		p.add("file", text)
		if entry.IsDir() && relative != "." && strings.Count(relative, "/") >= depth-1 {
			return fs.SkipDir
		}
		return nil
	})
}

// differs reports what is there now and was not, and the other way round.
func (m *machine) differs(before picture) {
	m.t.Helper()
	after := m.picture()
	for line := range after {
		if !before[line] {
			m.t.Errorf("new: %s", line)
			if id, image := strings.CutPrefix(line, "images: "); image {
				m.t.Log(m.must(exec.Command("docker", "--host", m.engine, "image", "inspect", "--format", "{{json .}}", id)))
			}
		}
	}
	for line := range before {
		if !after[line] {
			m.t.Errorf("gone: %s", line)
		}
	}
}
