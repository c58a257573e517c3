//go:build machines

package machines

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/guest"
)

const legacyVM = `"settings": {"greeting": {"type": "string", "default": "hello"}}, "own-secrets": {"token": {}},
	"resources": [{"id": "vm", "type": "vm", "artifact": "os", "emulate": true, "memory": 536870912, "disk": %d,
	"cloud-init": "user-data.yaml", "routes": [{"host": "legacy.example.org", "port": 80}], "health": {"window": 900}}]`

// legacyUserData sets the keys that a cloud-config in the vendor data would need.
const legacyUserData = `#cloud-config
write_files:
  - {path: /srv/index.html, content: "${greeting} $${HOME}"}
  - {path: /root/token, content: "${secret.token}"}
bootcmd:
  - systemd-run --no-block python3 -m http.server -d /srv 80
runcmd: ["true"]
`

func withCommands(list string) string {
	return strings.Replace(legacyUserData, `["true"]`, "["+list+"]", 1)
}

const (
	getRoute = "curl -fsS -m 20 --cacert <(mesh cert ca) --resolve legacy.example.org:443:127.0.0.1 https://legacy.example.org/"
	// loginWith logs in to legacy with a key and its certificate.
	loginWith = `ssh -F none -o "ProxyCommand=mesh ssh legacy --stdio" -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
		-o BatchMode=yes -i /root/vms/%s root@legacy true`
)

func TestVirtualMachine(t *testing.T) {
	m := meshWithQEMU(t)
	m.commitVM("legacy", fmt.Sprintf(legacyVM, 2<<30), legacyUserData)
	t.Cleanup(func() { _, _ = m.try("mesh stop legacy --yes; mesh rm legacy --yes") }) // its failed version would make later pushes partial
	m.shell("mesh start legacy --yes || true; mesh deploy legacy --cpu 0.1 --yes --timeout 20m")
	m.shell("mesh ssh legacy --sign /root/vms/early\n" + fmt.Sprintf(loginWith, "early"))

	m.step("route", func(m mesh) {
		m.waitFor(getRoute)
		m.wantOutput(getRoute, "hello ${HOME}")
	})
	m.step("ssh", testSSH)
	m.step("agent", func(m mesh) { testAgent(m, "legacy", "", "legacy:") })
	m.step("console", func(m mesh) {
		m.waitFor("echo | mesh console legacy | grep 'legacy login:'")
		m.shell("mesh logs legacy --tail 5000 | grep -c Cloud-init")
	})
	m.step("permission", func(m mesh) {
		m.shell("mesh operator add vm-deployer --role deployer --out /root/vms/deployer.json")
		defer m.shell("mesh operator rm vm-deployer --yes; rm /root/vms/deployer.json")
		for _, command := range []string{"ssh legacy -- true", "ssh legacy --stdio", "console legacy"} {
			m.wantRefusal("mesh --context /root/vms/deployer.json "+command, "lacks permission mesh:resources:ssh")
		}
	})
	m.step("other VM", testOtherVM)
	m.step("deploy", func(m mesh) {
		m.shell("mesh ssh legacy -- 'echo kept >/root/file'")
		m.commitVM("legacy", fmt.Sprintf(legacyVM, 3<<30), withCommands("sleep 20, echo second >/srv/index.html, mkdir /root/only-once"))
		m.shell("mesh deploy legacy --yes --timeout 20m")
		m.wantOutput("mesh exec legacy -- cat /srv/index.html", "second") // the server responded long before
		m.wantOutput("mesh ssh legacy -- 'cat /root/file; blockdev --getsize64 /dev/vda'", fmt.Sprint("kept\n", 3<<30))
	})
	m.step("failing runcmd", func(m mesh) {
		m.commitVM("legacy", fmt.Sprintf(legacyVM, 3<<30), withCommands(`cat /root/token, echo, ls /no-such-file, "true"`))
		token := m.shell("mesh exec legacy -- cat /root/token")
		output, err := m.try("mesh deploy legacy --yes --timeout 20m 2>&1")
		if m.t.Log(output); err == nil || !strings.Contains(output, "cannot access '/no-such-file'") || strings.Contains(output, token) {
			m.t.Errorf("deploy: error = %v, want a failure with the command's output, and without the secret", err)
		}
		m.waitFor(getRoute + " | grep -x second")
	})
	m.step("rollback and unassignment", func(m mesh) {
		m.shell("mesh rollback legacy --yes --timeout 20m")
		m.wantOutput("mesh exec legacy -- cat /srv/index.html", "hello ${HOME}")
		m.shell("mesh scale legacy 0 --yes; ! docker inspect mesh.m1.legacy.vm")
		m.shell("mesh scale legacy 1 --yes --timeout 20m")
		m.wantOutput("mesh ssh legacy -- 'cat /root/file; blockdev --getsize64 /dev/vda'", fmt.Sprint("kept\n", 3<<30))
	})
	m.step("backup", testBackupOfWritingGuest)
	m.step("power failure", func(m mesh) {
		if err := m.m1.Kill(); err != nil {
			m.t.Fatal(err)
		}
		if err := m.m1.Start(m.t.Context()); err != nil {
			m.t.Fatal(err)
		}
		m.waitFor(getRoute)
		m.waitFor("mesh ssh legacy --timeout 1m -- true")
		m.wantOutput("mesh ssh legacy -- cat /root/file", "kept")
	})
	m.step("expired certificate", func(m mesh) {
		m.waitFor("test $(($(date +%s) - $(stat -c %Y /root/vms/early-cert.pub))) -gt 310")
		m.wantRefusal(fmt.Sprintf(loginWith, "early"), "Permission denied")
	})
}

func testSSH(m mesh) {
	m.wantOutput("echo input | mesh ssh legacy -- 'cat; id -un; hostname; wc -c </root/token; exit 7' || echo $?", "input\nroot\nlegacy\n43\n7")
	m.wantOutput("mesh ssh debian@legacy -- id -un", "debian")
	m.shell(`cd /root/vms; mesh ssh legacy --print-config >ssh.conf; rm ~/.cache/mesh/ssh/*-cert.pub
		head -c 3000000 /dev/urandom >sent; scp -F ssh.conf sent legacy:; scp -F ssh.conf legacy:sent received; cmp sent received`)
	m.wantOutput("docker port mesh.m1.legacy.vm", "")
}

// testOtherVM also covers UEFI, a disk that is reset, and a VM without user data.
func testOtherVM(m mesh) {
	m.commitVM("other", `"resources": [{"id": "vm", "type": "vm", "artifact": "os", "emulate": true, "memory": 536870912,
		"firmware": "uefi", "root": "reset", "health": {"window": 900}}]`, "")
	m.shell("mesh deploy other --cpu 0.1 --yes --timeout 20m")
	defer m.shell("mesh stop other --yes")
	m.shell("mesh ssh other -- test -d /sys/firmware/efi; mesh ssh other --sign /root/vms/others")
	m.wantRefusal(fmt.Sprintf(loginWith, "others"), "Permission denied")
}

// testBackupOfWritingGuest has the guest write a counter to two files in turn. A copy from one instant finds them at most one apart.
func testBackupOfWritingGuest(m mesh) {
	m.shell(`cd /root/vms; mkdir -p /srv/backups
		[ -e recovery.key ] || { mesh backup key >recovery.key; mesh backup target /srv/backups --key-file recovery.key; }
		mesh ssh legacy -- 'rm -f /root/b; cat >/root/writer; systemd-run python3 /root/writer; until [ -s /root/b ]; do sleep 1; done; sync' <<'END'
import itertools, os, time
files = [os.open(name, os.O_WRONLY | os.O_CREAT | os.O_SYNC) for name in ("/root/a", "/root/b")]
for n in itertools.count():
    for file in files:
        os.pwrite(file, b"%12d" % n, 0)
    time.sleep(0.05)
END`)
	before := m.shell("mesh ssh legacy -- cat /root/b")
	m.shell("mesh backup run legacy --timeout 20m")
	after := m.shell("mesh ssh legacy -- 'cat /root/a; rm /root/file; sync'")
	m.shell("mesh backup restore legacy --yes --timeout 20m")
	m.wantOutput("mesh ssh legacy -- cat /root/file", "kept")
	var from, to, a, b int
	if _, err := fmt.Sscan(before+" "+after+" "+m.shell("mesh ssh legacy -- cat /root/a /root/b"), &from, &to, &a, &b); err != nil {
		m.t.Fatal(err)
	}
	if a-b < 0 || a-b > 1 || b < from || a >= to {
		m.t.Errorf("restored counters = %d and %d, want at most 1 apart, from %d and below %d", a, b, from, to)
	}
}

func TestSSHToNode(t *testing.T) {
	m := vmLab.acquire(t)
	m.copyIn(guest.SSHServer(t), "/root/sshd.tar")
	m.shell("tar -xf /root/sshd.tar -C / --keep-directory-symlink; id sshd || useradd --system sshd")
	m.wantRefusal("mesh ssh --node m1 -- true", "SSH access to m1 is off")
	m.shell("mesh node ssh-access m1 on")
	m.wantRefusal("mesh ssh --node m1 -- true", "mesh push m1")
	m.shell("mesh push m1 --yes")
	m.wantOutput("mesh ssh --node m1 -- 'id -un; hostname; exit 3' || echo $?", "root\nm1\n3")
	m.shell("cd /root; mesh ssh --node m1 --print-config >node.conf; scp -F node.conf sshd.tar m1:/tmp/; cmp sshd.tar /tmp/sshd.tar")
	m.wantRefusal("mesh ssh --node m1 -- 'echo started; exec sleep 120' | { read; mesh node ssh-access m1 off; cat; }", "access was revoked")
	m.wantRefusal("mesh ssh --node m1 --stdio", "SSH access to m1 is off")
	m.shell("mesh push m1 --yes")
}
