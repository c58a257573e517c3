package prerequisites

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// aptMachine is a directory in which the real apt simulates installations. Its lists are empty, and it skips recommendations.
type aptMachine struct {
	t    *testing.T
	root string
}

func (m aptMachine) write(name, text string) string {
	path := filepath.Join(m.root, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		m.t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
		m.t.Fatal(err)
	}
	return path
}

func newAptMachine(t *testing.T, programs, available string) aptMachine {
	m := aptMachine{t, t.TempDir()}
	for _, name := range []string{"apt-get", "apt-cache"} {
		path, err := exec.LookPath(name)
		if err != nil {
			t.Skip("needs Debian's apt")
		}
		// A simulated update would ignore the lock.
		m.write("bin/"+name, "#!/bin/sh\n[ $1 != install ] || set -- --simulate \"$@\"\nPATH=/usr/bin:/bin exec "+path+` "$@"`)
	}
	for name := range strings.FieldsSeq(programs) {
		m.write("bin/"+name, "#!/bin/sh")
	}
	// The pauses before this one add up to 30 seconds, so a lock lasts for a minute.
	m.write("bin/sleep", "#!/bin/sh\n[ $1 != 32 ] || /bin/rm var/lib/apt/lists/lock")
	var index strings.Builder
	for name := range strings.FieldsSeq(available) {
		fmt.Fprintf(&index, "Package: %[1]s\nVersion: 1\nArchitecture: all\nFilename: %[1]s.deb\nSize: 1\n\n", name)
	}
	m.write("mirror/Packages", index.String())
	m.write("etc/apt/sources.list", "deb [trusted=yes] file:"+m.root+"/mirror ./\n")
	m.write("apt.conf", fmt.Sprintf(`Dir "%s"; APT::Install-Recommends "false"; APT::Sandbox::User "root";`, m.root))
	for _, name := range []string{"var/lib/dpkg/status", "var/lib/apt/lists/lock", "var/cache/apt/archives/lock"} {
		m.write(name, "")
	}
	return m
}

func (m aptMachine) lockLists() {
	file, err := os.Create(filepath.Join(m.root, "var/lib/apt/lists/lock"))
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { file.Close() })
	if err := syscall.FcntlFlock(file.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_WRLCK}); err != nil {
		m.t.Fatal(err)
	}
}

func TestInstallDependencies(t *testing.T) {
	const all = "apparmor ca-certificates docker.io sqlite3"
	const debian13 = "apparmor ca-certificates docker-cli docker.io sqlite3"
	for name, c := range map[string]struct {
		programs, available, required string
		locked, fails                 bool
		installed, message            string
	}{
		"a blank machine":           {available: all, installed: all},
		"Debian 13":                 {available: debian13, installed: debian13},
		"a lock for a minute":       {available: all, locked: true, installed: all},
		"a lock, with Docker":       {programs: "dockerd", available: all, locked: true, installed: "sqlite3"},
		"only Docker's CLI":         {programs: "docker", available: all, installed: all},
		"nothing is missing":        {programs: "podman sqlite3", available: all},
		"a further program":         {programs: "podman sqlite3", available: all + " curl", required: "curl", installed: "ca-certificates curl"},
		"air-gapped, with Docker":   {programs: "dockerd", message: "restore points need: sqlite3"},
		"air-gapped, and no engine": {fails: true, message: "cannot install with apt-get: docker.io apparmor"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newAptMachine(t, c.programs, c.available)
			if c.locked {
				m.lockLists()
			}
			cmd := exec.CommandContext(t.Context(), "sh", "-euc", PackagesScript+"docker_socket=docker.sock; install_dependencies 120 "+c.required)
			cmd.Dir = m.root
			cmd.Env = []string{"PATH=" + m.root + "/bin", "APT_CONFIG=" + m.root + "/apt.conf"}
			output, err := cmd.CombinedOutput()
			out := string(output)
			var installed []string
			for _, match := range regexp.MustCompile(`(?m)^Inst (\S+)`).FindAllStringSubmatch(out, -1) {
				installed = append(installed, match[1])
			}
			slices.Sort(installed)
			if strings.Join(installed, " ") != c.installed || (err != nil) != c.fails || !strings.Contains(out, c.message) {
				t.Errorf("installed %q with error %v; want %q and the message %q\n%s", installed, err, c.installed, c.message, out)
			}
			if retried, want := strings.Contains(out, "retrying"), c.locked || c.fails; retried != want {
				t.Errorf("retried = %t, want %t\n%s", retried, want, out)
			}
		})
	}
}

func TestStartEngine(t *testing.T) {
	for name, c := range map[string]struct {
		programs, systemctl, want string
		fails                     bool
	}{
		"Docker":                 {programs: "dockerd podman", systemctl: `echo "$@"`, want: "enable --now docker"},
		"only Podman":            {programs: "podman", systemctl: `echo "$@"`, want: "enable --now podman.socket"},
		"no systemd":             {programs: "dockerd", systemctl: "exit 1", want: "no socket at docker.sock; start docker", fails: true},
		"Podman without systemd": {programs: "podman", systemctl: "exit 1", want: "start podman.socket", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newAptMachine(t, c.programs, "")
			m.write("bin/systemctl", "#!/bin/sh\n"+c.systemctl)
			cmd := exec.CommandContext(t.Context(), "sh", "-euc", PackagesScript+"docker_socket=docker.sock podman_socket=podman.sock; start_engine")
			cmd.Dir = m.root
			cmd.Env = []string{"PATH=" + m.root + "/bin"}
			out, err := cmd.CombinedOutput()
			if (err != nil) != c.fails || !strings.Contains(string(out), c.want) {
				t.Errorf("output = %q with error %v, want %q", out, err, c.want)
			}
		})
	}
}
