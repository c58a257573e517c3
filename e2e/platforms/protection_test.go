//go:build platforms

package platforms

import (
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/shellword"
	"github.com/mesh-control/mesh/internal/test/guest"
	"github.com/mesh-control/mesh/internal/test/smallserver"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// serverPackages are those of a blank server, and those that mesh setup would otherwise download.
var serverPackages = []string{
	"linux-image-cloud-amd64", "systemd-sysv", "udev", "dbus", "procps", "iproute2", "openssh-server", "curl", "ca-certificates",
	"docker.io", "docker-cli", "sqlite3",
}

// TestSetUpAndProtectServerUnderSystemd follows one server with Debian 13, 2 GB of memory and 10 GB of disk. The CLI runs on the server
// too, and connects to its SSH port, so that all timeouts use the emulated clock.
func TestSetUpAndProtectServerUnderSystemd(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("the guest is an amd64 machine and runs this machine's programs")
	}
	system := debian13(t, serverPackages...)
	disk := buildDisk(t, system, map[string]string{"/srv/release": copyRelease(t), "/srv/application": "../release/testdata/pressure"})
	g := startServer(t, system, disk)
	step := func(name string, test func(server)) bool {
		return t.Run(name, func(t *testing.T) { test(newServer(t, g)) })
	}
	if !step("Setup", server.setUp) || !step("Launch", server.launch) {
		return
	}
	step("Reboot", server.testReboot)
	step("BackupPause", server.testBackupPause)
	step("MemoryGuard", server.testMemoryGuard)
	step("KernelKillInService", server.testKernelKillInService)
	step("DiskGuard", server.testDiskGuard)
}

// copyRelease returns a directory with the CLI, and the files of a release that mesh setup uploads.
func copyRelease(t *testing.T) string {
	t.Helper()
	release, err := testenv.FindOrBuildRelease(t.Context(), testenv.ReleaseVariable, checkout, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	const script = `cd "$0"; cp mesh_*_amd64.deb mesh-genesis_*_amd64.deb mesh-genesis-databases_*_amd64.deb install.sh SHA256SUMS "$1"
dpkg-deb --fsys-tarfile mesh_*_amd64.deb | tar -xC "$1" --strip-components 3 ./usr/bin/mesh`
	run(t, exec.CommandContext(t.Context(), "sh", "-ec", script, release, dir))
	return dir
}

// startServer boots a guest whose clock advances by a nanosecond for each instruction, and in real time while it is idle. However busy
// the real machine is, the guest thus sees one slow processor. By the real clock, the broker would miss its health check.
func startServer(t *testing.T, system, disk string) *guest.Guest {
	t.Helper()
	g := guest.Start(t, guest.Config{
		Name: guestName(1), Timeout: 2 * time.Hour, Args: append(machineArguments(1, system, disk), "-icount", "shift=0,sleep=on"),
		Memory: "2100M", // the kernel leaves 2 GB of that
	})
	g.WaitBooted()
	return g
}

// server is one subtest's handle to the guest.
type server struct {
	smallserver.Server
	guest *guest.Guest
}

func newServer(t *testing.T, g *guest.Guest) server {
	g = g.For(t)
	shell := func(script string, args ...string) string {
		t.Helper()
		command := "cd /root; unset MESH_CONTEXT; sh -ec " + shellword.Quote(script) + " sh"
		for _, arg := range args {
			command += " " + shellword.Quote(arg)
		}
		return g.Shell(command)
	}
	return server{smallserver.Server{T: t, Shell: shell, Timeout: 20 * time.Minute, PollSeconds: 5}, g}
}

func (s server) expect(script, want string) {
	s.T.Helper()
	if got := s.Shell(script); got != want {
		s.T.Errorf("%s = %q, want %q", script, got, want)
	}
}

func (s server) setUp() {
	s.Shell("uname -r; dpkg-query -W systemd docker.io; grep MemTotal /proc/meminfo")
	s.expect("cut -d. -f1 /etc/debian_version; cat /proc/1/comm; docker info --format '{{.CgroupDriver}} {{.CgroupVersion}}'", "13\nsystemd\nsystemd 2")
	s.Shell(`: >/etc/resolv.conf; printf '127.0.0.1 localhost\n192.168.77.1 n1 notes.apps.test hog.apps.test\n' >/etc/hosts
mkdir -p .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cp .ssh/id_ed25519.pub .ssh/authorized_keys
echo "192.168.77.1 $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >.ssh/known_hosts; systemctl start ssh`)

	// The guest has no default route from which setup could take the address.
	out := s.Shell("/srv/release/mesh setup root@192.168.77.1 --address 192.168.77.1 --domain apps.test --release /srv/release --yes")
	if !strings.Contains(out, "the mesh is ready") || strings.Contains(out, "Commands will use SSH") {
		s.T.Error("setup has not reported a mesh that is ready on port 443")
	}
	s.expect("systemctl is-enabled mesh-host-srv-mesh-node; systemctl is-active mesh-host-srv-mesh-node", "enabled\nactive")
}

// launch deploys notes with a database, and hog with a volume and a build step.
func (s server) launch() {
	s.Shell(`for app in notes hog; do cp -r /srv/application $app; done
sed -i '1s/.*/FROM local.mesh\/busybox:1/' hog/Dockerfile; printf 'RUN mkdir /data\nVOLUME /data\n' >>hog/Dockerfile
(cd hog; mesh launch --port 8080 -y); (cd notes; mesh launch --with postgresql --port 8080 -y); df -h /srv`)
	s.AwaitOutput("page hog", "version 0.")
	s.AwaitOutput("page notes cgi-bin/note", "row ")
}

func (s server) testReboot() {
	stop := s.WriteNotes()
	s.Shell("mesh exec hog -- sh -c 'echo kept >/data/file'")
	if failures := stop(); failures != "" {
		s.T.Errorf("requests to notes have failed:\n%s", failures)
	}

	s.guest.Send("systemctl reboot")
	s.guest.WaitBooted()

	s.CheckNoNoteIsLost()
	s.AwaitOutput("page hog", "version 0.")
	s.expect("mesh exec hog -- cat /data/file", "kept")
	s.AwaitOutput("mesh status | grep -E '^builder +ok'", "builder")
}

// testBackupPause backs up two files to which a process appends in turn. A copy from one instant has at most one more line in the first.
func (s server) testBackupPause() {
	// A scheduled backup of the whole mesh would take long.
	s.Shell(`mkdir /srv/backups; mesh backup key >recovery.key
mesh backup target /srv/backups --key-file recovery.key --allow-local; mesh backup schedule off`)
	s.StartInContainer("hog", "cd /data; while :; do echo line >>first; echo line >>second; sleep 0.02; done")
	s.AwaitOutput("mesh exec hog -- head -n 1 /data/second", "line")

	if out := s.Shell("mesh backup run hog"); !strings.Contains(out, "hog was paused for") {
		s.T.Error("the backup has not paused hog")
	}
	if strings.Contains(s.Shell("mesh backup ls hog"), "may be inconsistent") {
		s.T.Error("the backup may be inconsistent")
	}
	written := s.countLines("second")
	s.Shell("sleep 1")
	if now := s.countLines("second"); now <= written {
		s.T.Errorf("the file has %d lines and then %d, want the writer to have resumed", written, now)
	}

	s.Shell("mesh backup restore hog --no-backup -y") // this also ends the writer
	first := s.countLines("first")
	second := s.countLines("second")
	if second == 0 || second >= written || first < second || first > second+1 {
		s.T.Errorf("the restored files have %d and %d lines, want one instant before line %d", first, second, written)
	}
}

// countLines counts those of a file in hog's volume.
func (s server) countLines(file string) int {
	s.T.Helper()
	lines, err := strconv.Atoi(s.Shell(`mesh exec hog -- grep -c line "/data/$1"`, file))
	if err != nil {
		s.T.Fatal(err)
	}
	return lines
}

func (s server) testMemoryGuard() {
	const kernelKills = "grep '^oom_kill ' /proc/vmstat"
	before := s.Shell(kernelKills)
	checkServers := s.WatchServers()
	stop := s.WriteNotes()
	// Each second of the guest's takes many real ones, so the leak starts shortly before the shortage.
	available, err := strconv.Atoi(s.Shell(`awk '/^MemAvailable/ { print int($2 / 1000) }' /proc/meminfo`))
	if err != nil {
		s.T.Fatal(err)
	}
	s.LeakMemory(available - 350)
	s.AwaitOutput("mesh doctor", "killed a process of hog")
	s.Shell("mesh restart hog -y")
	s.expect(kernelKills, before) // the host was first
	if failures := stop(); failures != "" {
		s.T.Errorf("requests to notes have failed:\n%s", failures)
	}
	checkServers()

	s.StartTooManyWorkers("notes")
	s.Shell(kernelKills)
	s.CheckNoNoteIsLost()
}

// testKernelKillInService has the guest's OOM killer end an extra process in the ingress's scope, which systemd must not stop for that.
func (s server) testKernelKillInService() {
	checkServers := s.WatchServers()
	scope := s.Shell("echo /sys/fs/cgroup$(cut -d: -f3 /proc/$(pgrep -ox mesh-ingress)/cgroup)")
	if !strings.Contains(scope, "/mesh.slice/") {
		s.T.Fatalf("the ingress's cgroup = %s, want a scope in mesh.slice", scope)
	}
	s.Shell(`sleep 600 & echo $! >"$1/cgroup.procs"; echo 1000 >/proc/$!/oom_score_adj
echo f >/proc/sysrq-trigger; wait $! || true; grep -x 'oom_kill 1' "$1/memory.events"; sleep 5`, scope)
	s.AwaitOutput("page hog", "version 0.")
	checkServers()
}

func (s server) testDiskGuard() {
	s.WriteNotes()
	s.FillDisk()
	s.guest.Send("sync /root/acknowledged; echo b >/proc/sysrq-trigger") // resets the guest without writing its other caches to the disk
	s.guest.WaitBooted()
	s.CheckFullDisk()
	s.FreeDisk()
}
