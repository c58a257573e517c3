//go:build platforms

package platforms

import (
	"os/exec"
	"runtime"
	"strings"
	"testing"
)

// install installs a mesh on the first guest, whose address is in testdata/guest.
const install = "/srv/carried/mesh-genesis install --dir /srv/mesh --address 192.168.77.1 --foundation processes --private-range 10.200.0.0/16"

// limitedModule serves its own memory limit, as cgroup v2 reports it, on port 8080.
const limitedModule = `{
  "name": "limited",
  "artifacts": {"server": {"kind": "upstream", "reference": "local.mesh/busybox:1"}},
  "resources": [{
    "id": "server", "type": "container", "artifact": "server", "limits": {"memory": 67108864}, "stop-signal": "SIGKILL",
    "command": ["sh", "-c", "cat /sys/fs/cgroup/memory.max >/tmp/index.html && exec httpd -f -p 8080 -h /tmp"],
    "ports": [{"container": 8080}]
  }]
}`

func TestInstallJoinAndRebootUnderSystemd(t *testing.T) {
	if runtime.GOARCH != "amd64" {
		t.Skip("the guests are amd64 machines and run this machine's programs")
	}
	system := debian13(t)
	disk := prepareGuestDisk(t, system)
	n1 := startGuest(t, 1, system, disk)
	n1.WaitBooted()
	n2 := startGuest(t, 2, system, disk)
	n1.Expect("cat /proc/1/comm; stat -fc %T /sys/fs/cgroup; docker info --format '{{.CgroupDriver}} {{.CgroupVersion}}'", "systemd\ncgroup2fs\nsystemd 2")
	if out := n1.Shell(install); !strings.Contains(out, " 0 of ") {
		t.Error("the guest compiled modules, want them all unchanged")
	}

	n1.Shell(`cd $(mktemp -d); . /srv/mesh/addresses.sh
git init -q --initial-branch=main; git init -q --bare --initial-branch=main $repositories/limited.git
cat >module.json <<<'` + limitedModule + `'
git add -A; git -c user.name=root -c user.email=root@n1 commit -qm 'Add a module'; git push -q $repositories/limited.git main
mesh repo add $git_url/limited.git --watch /var/lib/mesh/repositories/limited.git; mesh build limited`)
	invitation := n1.Shell("mesh node invite n2 2>/dev/null")
	n2.WaitBooted()
	n2.Shell(invitation)
	n1.Shell("mesh assign wireguard --node n1 --node n2; mesh assign limited --node n2; mesh push n1 n2 --yes")

	checkRunning := func() {
		t.Helper()
		const overTunnel = "curl -fsS --max-time 20 http://10.200.0.2:8080/"
		n1.WaitFor(overTunnel + " >/dev/null 2>&1")
		n1.Expect(overTunnel, "67108864")
		// Services are outside the host's unit, so that restarting the host does not stop them.
		n1.Expect("cut -d/ -f2 /proc/$(head -n 1 /srv/mesh/postgres/data/postmaster.pid)/cgroup", "mesh.slice")
		n2.Expect("systemctl is-active mesh-host", "active")
		n2.Expect("ip -details link show mesh-private | grep -ow wireguard", "wireguard")
	}
	checkRunning()

	// systemctl reports that logind is missing, and then asks systemd directly.
	n1.Send("systemctl reboot")
	n2.Send("systemctl reboot")
	n1.WaitBooted()
	n2.WaitBooted()
	// A command needs the database, the broker, the controller and the other node's host.
	n1.WaitFor("mesh --timeout 30s exec limited --node n2 -- true >/dev/null 2>&1")
	checkRunning()
	n1.WaitFor("mesh status | grep -E '^builder +ok'")
}

// prepareGuestDisk returns a disk with a carried directory and an installation that stopped after its builds,
// which are too slow under emulation. The guest resumes it, and is the first to start the host and the servers.
func prepareGuestDisk(t *testing.T, system string) string {
	t.Helper()
	m := startMachine(t, system)
	m.buildCarried()
	m.shell(`ip address add 192.168.77.1/32 dev lo
mkdir /srv/no-host; cp /srv/carried/mesh{,-genesis,-registry} /srv/no-host; cp /bin/false /srv/no-host/mesh-host
` + install + ` --programs /srv/no-host 2>&1 | tee /tmp/log || grep -q 'init build .* modules built' /tmp/log
rm -r /srv/mesh/node/state`)
	goRoot := run(t, exec.CommandContext(t.Context(), "go", "env", "GOROOT"))
	disk := buildDisk(t, system, map[string]string{"/srv/carried": m.Path("/srv/carried"), "/srv/mesh": m.Path("/srv/mesh"), "/usr/local/go": goRoot})
	if err := m.Kill(); err != nil {
		t.Fatal(err)
	}
	return disk
}

// buildCarried does what `make carried` does, with the machine's packages, and writes to /srv/carried.
func (m machine) buildCarried() {
	m.t.Helper()
	m.copyCheckout("/srv/checkout")
	m.shell(`cd /srv/checkout; . scripts/goenv; go build -o /usr/local/bin/ ./cmd/mesh-carried
scripts/carried /srv/carried /usr/local/bin go`)
}
