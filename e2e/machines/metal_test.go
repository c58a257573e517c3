//go:build machines

package machines

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/guest"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// inRack starts a script in the guide's directory.
const inRack = `mkdir -p /root/rack/done; cd /root/rack
export GIT_AUTHOR_NAME=root GIT_COMMITTER_NAME=root EMAIL=root@m1
`

// followMetalGuide runs the block of the bare-metal guide that starts with prefix, and returns its output.
func (m mesh) followMetalGuide(prefix string) string {
	m.t.Helper()
	blocks, err := testenv.CodeBlocks("../../docs/guides/bare-metal.md")
	if err != nil {
		m.t.Fatal(err)
	}
	i := slices.IndexFunc(blocks, func(block string) bool { return strings.HasPrefix(block, prefix) })
	if i < 0 {
		m.t.Fatalf("the guide has no block that starts with %q", prefix)
	}
	started := time.Now()
	output := m.shell(inRack + "exec 2>&1\n" + strings.ReplaceAll(blocks[i], " n1", " m1"))
	m.t.Logf("%s took %s:\n%s", prefix, time.Since(started).Round(time.Second), output)
	return output
}

// followMetalGuideOnce skips the blocks that another test has run in this lab.
func (m mesh) followMetalGuideOnce(prefixes ...string) {
	m.t.Helper()
	for _, prefix := range prefixes {
		marker := fmt.Sprintf("/root/rack/done/%x", prefix)
		if _, err := m.try("test -e " + marker); err != nil {
			m.followMetalGuide(prefix)
			m.shell("touch " + marker)
		}
	}
}

// meshWithSite returns the shared mesh, with m1 as a site and the disk image imported. The lab has no internet, so images
// that were built here replace the guide's downloads.
func meshWithSite(t *testing.T) mesh {
	images := map[string]string{"debian.tar": guest.NetbootBase(t), "os.qcow2": guest.SmallNode(t)}
	m := sharedMesh(t)
	if _, err := m.try(inRack + "test -e done/images"); err != nil {
		for name, file := range images {
			if output, err := exec.Command("cp", file, m.m1.Path("/root/rack/"+name)).CombinedOutput(); err != nil {
				t.Fatalf("copy %s to m1: %v: %s", file, err, output)
			}
		}
		m.shell(inRack + `base=debian:bookworm-slim
docker import - $base <debian.tar; docker save -o image.tar $base; mesh registry import image.tar $base; docker rmi $base
rm debian.tar image.tar; touch done/images`)
	}
	m.followMetalGuideOnce("ip link add rack", "mesh build mesh-netboot", "mesh registry import")
	return m
}

// removeMachineAtEnd also deletes the machine's tap device, which has its name.
func (m mesh) removeMachineAtEnd(name string) {
	m.t.Cleanup(func() {
		if m.t.Failed() {
			m.t.Log(m.try("mesh machine ls; mesh logs mesh-netboot | tail -n 30"))
		}
		_, _ = m.try(fmt.Sprintf(`set +e; ip link del %s; mesh machine cancel %[1]s; mesh node forget %[1]s --yes
mesh machine retire %[1]s; mesh machine rm %[1]s`, name))
	})
}

// The guide's guest tries the network first, so the installed machine boots only if the site ignores it.
func TestBareMetalInstallByBIOS(t *testing.T) {
	m := meshWithSite(t)
	m.followMetalGuideOnce("mkdir -p infra/fleet", "mkdir -p infra/vmstat", ". /srv/mesh", "mesh pool put", "mkdir -p switchport", "sed -i")
	m.removeMachineAtEnd("r1")
	t.Cleanup(func() {
		if console, _ := m.try(inRack + "tail -c 6000 r1.log; kill $(cat r1.pid); rm r1.disk"); t.Failed() {
			t.Logf("console: %s", console)
		}
	})
	m.followMetalGuide("truncate")
	m.waitFor("mesh machine ls | grep -E 'discovered +m1 +52:54:00:00:00:01 +bios'")
	m.followMetalGuide("mesh machine add")
	if output := m.followMetalGuide("mesh machine install"); strings.Contains(output, "warning") {
		t.Error("the installation printed a warning, want cloud-init's result")
	}
	moves, err := m.try("mesh logs controller --tail 2000 | grep 'moving a switch port' | grep -oE 'boot|production' | tail -n 2")
	if moves != "boot\nproduction" {
		t.Errorf("networks that the step logged = %q, %v; want boot and production", moves, err)
	}
	if output, err := m.try("mesh logs vmstat"); strings.Contains(output, "swpd") {
		t.Errorf("logs before the push = %q, %v; want none", output, err)
	}
	m.followMetalGuide("mesh push r1")
	m.waitFor("mesh logs vmstat | grep swpd")
}

// faultyModule has a profile whose runcmd fails, and a container that serves a page on port 8081 of its node.
const faultyModule = `{
  "name": "faulty",
  "artifacts": {"os": {"kind": "upstream", "reference": "local.mesh/debian-disk:12"}, "server": {"kind": "upstream", "reference": "local.mesh/busybox:1"}},
  "profiles": {"worker": {"artifact": "os", "cloud-init": "worker.yaml"}},
  "resources": [{
    "id": "server", "type": "container", "artifact": "server", "stop-signal": "SIGKILL", "ports": [{"container": 8081}],
    "command": ["sh", "-c", "echo hello >/tmp/index.html && exec httpd -f -p 8081 -h /tmp"]
  }]
}`

// The site and the controller crash during the erase, and a command in the middle of runcmd fails.
func TestBareMetalInstallByUEFI(t *testing.T) {
	const name, mac = "uefi", "52:54:00:00:00:02"
	m, dir := meshWithSite(t), t.TempDir()
	m.shell(inRack + `[ ! -e faulty ] || exit 0; git init -q faulty; cd faulty
cat >module.json <<<'` + faultyModule + `'
printf '#cloud-config\nruncmd: [touch /etc/from-profile, ls /missing, touch /etc/from-profile-too]\n' >worker.yaml
git add -A; git commit -qm 'Add a profile'; git push -q http://git/faulty.git HEAD:refs/heads/main
mesh repo add http://git/faulty.git; mesh build faulty --timeout 30m`)
	kept := bytes.Repeat([]byte("data on the second disk\n"), 1<<20)[:16<<20]
	for _, err := range []error{os.WriteFile(dir+"/a", nil, 0o600), os.Truncate(dir+"/a", 4<<30), os.WriteFile(dir+"/b", kept, 0o600)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	m.shell(fmt.Sprintf("ip tuntap add %s mode tap; ip link set %[1]s master rack up", name))
	m.removeMachineAtEnd(name)
	powerOn := func() *guest.Guest {
		g := guest.Start(t, guest.Config{Name: name, UEFI: true, Network: m.network(), Args: []string{
			"-uuid", "00000000-0000-4000-8000-" + strings.ReplaceAll(mac, ":", ""),
			"-netdev", "tap,id=n,script=no,downscript=no,ifname=" + name, "-device", "virtio-net-pci,netdev=n,mac=" + mac + ",bootindex=3,romfile=",
			"-drive", "if=none,id=b,format=raw,file=" + filepath.Join(dir, "b"), "-device", "virtio-blk-pci,drive=b,serial=DISK-B",
			"-drive", "if=none,id=a,format=raw,cache=unsafe,file=" + filepath.Join(dir, "a"), "-device", "virtio-blk-pci,drive=a,serial=DISK-A,bootindex=2",
		}})
		t.Cleanup(func() {
			if console := g.Console(); t.Failed() {
				t.Logf("console: %s", console[max(0, len(console)-6000):])
			}
		})
		return g
	}
	log, exit := "/root/rack/"+name+".log", "/root/rack/"+name+".exit"
	awaitProgress := func(pattern string) { m.waitFor(fmt.Sprintf("grep '%s' %s || test -s %s", pattern, log, exit)) }
	background := func(command, wantExit string) (wait func() string) {
		m.shell(fmt.Sprintf("rm -f %s %s; (set +e; %s; echo $? >%[2]s) >%[1]s 2>&1 </dev/null &", log, exit, command))
		return func() string {
			m.waitFor("test -s " + exit)
			output := m.shell("cat " + log)
			if t.Log(output); m.shell("cat "+exit) != wantExit {
				t.Fatalf("%s did not exit with %s", command, wantExit)
			}
			return output
		}
	}

	g := powerOn()
	m.waitFor("mesh machine ls | grep -E 'discovered +m1 +" + mac + " +" + name + "'")
	g.Kill()
	m.shell("mesh machine add " + name + " --site m1 --mac " + mac)
	wait := background("mesh machine inspect "+name+" --yes --timeout 14m", "0")
	awaitProgress("restart it")
	g = powerOn()
	if output := wait(); !strings.Contains(output, "DISK-A") || !strings.Contains(output, "DISK-B") {
		t.Fatalf("inspection = %s, want both disks", output)
	}

	wait = background("mesh machine install "+name+" --profile faulty/worker --erase DISK-A", "1")
	awaitProgress("erase: .*%")
	for _, program := range []string{"mesh-netboot", "mesh-controller"} {
		if err := m.m1.Signal(t.Context(), "KILL", program); err != nil {
			t.Fatal(err)
		}
	}
	awaitProgress("join: ")
	if output := wait(); !strings.Contains(output, "cloud-init failed") || !strings.Contains(output, "cannot access '/missing'") {
		t.Errorf("installation = %s, want cloud-init's failure with the output of ls", output)
	}
	m.shell(fmt.Sprintf("mesh machine ls | grep -E '%s +failed'; mesh machine add %[1]s --site m1 --mac %s; mesh node uncordon %[1]s", name, mac))
	g.WaitBooted()
	g.Expect("hostname; ls /etc/from-profile*", name+"\n/etc/from-profile")
	m.shell(fmt.Sprintf("mesh assign faulty --node %s; mesh push %[1]s --yes --timeout 15m", name))
	g.WaitFor("curl -fs http://127.0.0.1:8081/ | grep hello")

	if output, err := m.try("mesh machine retire " + name + " --erase DISK-B"); err == nil || !strings.Contains(err.Error(), "is in use as node") {
		t.Errorf("erasing a node: %s, %v; want a refusal", output, err)
	}
	if erases := strings.Count(g.Console(), "kind=machine.erase"); erases != 1 {
		t.Errorf("the ramdisk ran %d erase orders, want 1", erases)
	}
	if second, _ := os.ReadFile(dir + "/b"); !bytes.Equal(second, kept) {
		t.Error("the second disk has changed")
	}
}
