package main

import (
	"archive/tar"
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

const systemdProgram = "/usr/lib/systemd/systemd"

// systemdScript mounts a private cgroup hierarchy below the container's, then execs systemd.
const systemdScript = `set -e
umount -l /sys/fs/cgroup
if grep -qv ^0: /proc/self/cgroup; then
  mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
  mkdir /sys/fs/cgroup/systemd
  mount -t cgroup -o none,name=systemd,xattr cgroup /sys/fs/cgroup/systemd
else
  mount -t cgroup2 cgroup2 /sys/fs/cgroup
fi
exec ` + systemdProgram

// machine is a container that runs the test machine's systemd as PID 1, with /usr mounted read-only.
type machine struct {
	testing.TB
	name, state string
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	_, missing := os.Stat(systemdProgram)
	if _, err := exec.LookPath("docker"); err != nil || missing != nil || os.Geteuid() != 0 {
		t.Skip("requires root, the docker command and " + systemdProgram)
	}
	t.Setenv("DOCKER_HOST", testenv.Engine(t))
	m := &machine{TB: t, name: "mesh-test-systemd-" + strconv.Itoa(os.Getpid()), state: t.TempDir()}
	load := exec.Command("docker", "import", "-", m.name)
	load.Stdin = bytes.NewReader(minimalRootFS(t))
	m.mustExec(load)
	t.Cleanup(func() {
		if t.Failed() {
			output, _ := m.shellCommand("journalctl --no-pager -n 40").CombinedOutput()
			t.Logf("journal:\n%s", output)
		}
		m.mustExec(exec.Command("docker", "rm", "--force", m.name))
		m.mustExec(exec.Command("docker", "rmi", m.name))
	})
	m.mustExec(exec.Command("docker", "run", "--detach", "--name", m.name, "--network", "none", "--env", "container=docker",
		"--cgroupns", "private", "--cap-add", "SYS_ADMIN", "--cap-add", "NET_ADMIN", "--security-opt", "seccomp=unconfined", "--security-opt", "apparmor=unconfined",
		"--tmpfs", "/run", "--tmpfs", "/tmp", "--volume", "/usr:/usr:ro", "--stop-signal", "SIGRTMIN+3",
		"--volume", testenv.Program(t, ".")+":/opt/mesh-host:ro", "--volume", m.state+":/var/lib/mesh/host",
		m.name, "/bin/sh", "-c", systemdScript))
	m.waitForOutput("systemctl is-system-running", "running")
	return m
}

// minimalRootFS returns a root filesystem tar without binaries. It includes a machine ID, or systemd would
// assume a first boot and enable every unit in /usr.
func minimalRootFS(t *testing.T) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, name := range []string{"usr/", "proc/", "sys/", "dev/", "run/", "tmp/", "root/", "opt/", "var/lib/mesh/host/", "etc/systemd/system/"} {
		check(t, w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: 0o755}))
	}
	for name, target := range map[string]string{
		"bin": "usr/bin", "sbin": "usr/sbin", "lib": "usr/lib", "lib64": "usr/lib64",
		"etc/systemd/system/default.target": "/usr/lib/systemd/system/multi-user.target",
	} {
		check(t, w.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: target, Mode: 0o777}))
	}
	for name, text := range map[string]string{
		"etc/passwd": "root:x:0:0::/root:/bin/sh\n", "etc/group": "root:x:0:\n", "etc/machine-id": strings.Repeat("5", 32) + "\n",
	} {
		check(t, w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: int64(len(text)), Mode: 0o644}))
		_, err := w.Write([]byte(text))
		check(t, err)
	}
	check(t, w.Close())
	return out.Bytes()
}

func (m *machine) mustExec(command *exec.Cmd) string {
	m.Helper()
	out, err := command.CombinedOutput()
	if err != nil {
		m.Fatalf("%s: %v\n%s", command, err, out)
	}
	return string(out)
}

// shellCommand prepares a shell command to run in the container.
func (m *machine) shellCommand(line string) *exec.Cmd {
	return exec.Command("docker", "exec", m.name, "/bin/sh", "-c", line)
}

// run runs a shell command in the container and returns its output. It fails the test on error.
func (m *machine) run(line string) string {
	m.Helper()
	return m.mustExec(m.shellCommand(line))
}

// waitForOutput repeats a command until its output contains want.
func (m *machine) waitForOutput(line, want string) {
	m.Helper()
	deadline := time.Now().Add(time.Minute)
	for {
		out, _ := m.shellCommand(line).CombinedOutput()
		if strings.Contains(string(out), want) {
			return
		}
		if time.Now().After(deadline) {
			m.Fatalf("%s: timed out waiting for %q in: %s", line, want, out)
		}
		time.Sleep(100 * time.Millisecond) // polling interval
	}
}

// servicePID waits for a service to run and returns the PID that the host recorded.
func (m *machine) servicePID(id string) (pid int) {
	m.Helper()
	m.waitForOutput("/opt/mesh-host status", "running    service    "+id)
	var record struct{ Pid int }
	text, err := os.ReadFile(filepath.Join(m.state, "services", strings.ReplaceAll(id, "/", ".")+".json"))
	check(m, err)
	check(m, json.Unmarshal(text, &record))
	return record.Pid
}

func TestLongHostUnderSystemd(t *testing.T) {
	m := newMachine(t)
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	check(t, host.SaveConfig(filepath.Join(m.state, "config.json"), host.Config{Mesh: "test", Node: "n1", DeclarationKey: public}))
	d := testDeclaration(0)
	// The service ignores SIGTERM, so it exits cleanly only if its stop signal is used.
	d.Resources = []schema.Resource{{
		ID: "m/s", Type: schema.TypeService, Exec: "/bin/sh", StopSignal: "SIGINT",
		Args: []string{"-c", `trap "" TERM; trap "echo asked; exit" INT; echo begun; while :; do sleep 1; done`},
	}}
	check(t, pki.SignDeclaration(private, &d))
	text, err := json.Marshal(d)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(m.state, "input.json"), text, 0o600))

	if output := m.run("/opt/mesh-host run --detach"); !strings.Contains(output, "will start at boot") {
		t.Errorf("run --detach output = %q, want it to mention starting after a reboot", output)
	}
	m.run("systemd-analyze verify /etc/systemd/system/mesh-host.service")
	m.run("/opt/mesh-host apply --file /var/lib/mesh/host/input.json")
	first := m.servicePID("m/s")
	scope := "mesh-m.s-" + strconv.Itoa(first) + ".scope"
	if output := m.run("systemctl status --no-pager " + scope); !strings.Contains(output, "/mesh.slice/"+scope) || !strings.Contains(output, "trap") {
		t.Errorf("systemctl status = %s, want the service's process in mesh.slice", output)
	}
	if output := m.run("systemctl show --property Before " + scope); !strings.Contains(output, "mesh-host.service") {
		t.Errorf("scope ordering = %s, want Before=mesh-host.service so that the host cannot restart it during shutdown", output)
	}
	for _, unit := range []string{scope, "mesh-host.service"} {
		// The scopes of an older systemd have no policy.
		if output := m.run("systemctl show --property OOMPolicy " + unit); output != "OOMPolicy=continue\n" && output != "" {
			t.Errorf("%s has %s, want OOMPolicy=continue", unit, output)
		}
	}

	for _, end := range []string{"systemctl restart mesh-host", "systemctl kill --kill-whom main --signal KILL mesh-host"} {
		const pid = "$(systemctl show --value --property MainPID mesh-host)"
		m.run("echo " + pid + " >/tmp/before; " + end)
		m.waitForOutput("test "+pid+" -gt $(cat /tmp/before) && echo another", "another")
		if now := m.servicePID("m/s"); now != first {
			t.Errorf("service PID after %s = %d, want %d", end, now, first)
		}
	}

	m.mustExec(exec.Command("docker", "restart", "--time", "30", m.name))
	m.waitForOutput("systemctl is-active mesh-host", "active")
	m.servicePID("m/s")
	log, err := os.ReadFile(filepath.Join(m.state, "logs/m.s.log"))
	check(t, err)
	if string(log) != "begun\nasked\nbegun\n" {
		t.Errorf("service log = %q, want one clean stop and restart across the reboot", log)
	}

	if output := m.run("/opt/mesh-host stop"); !strings.Contains(output, "stopped") {
		t.Errorf("stop output = %q, want stopped", output)
	}
	if output, err := m.shellCommand("systemctl cat mesh-host").CombinedOutput(); err == nil {
		t.Errorf("the unit is still there: %s", output)
	}
	m.run("/opt/mesh-host stop --services")
}
