//go:build packages

package release

import (
	"encoding/json"
	"os/exec"
	"strings"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
)

const onWorkstation = "unset MESH_CONTEXT; cd /srv/saved\n"

// recoverFromWorkstation runs the documented mesh setup --recover for a blank server. SSH reaches n2, but not n3.
func (l lostMesh) recoverFromWorkstation(server, n2, n3 machine) {
	t := server.t
	workstation := l.prepareWorkstation(server, n2)
	block, err := testenv.CodeBlockFrom("../../docs/"+recoveryPage, "mesh setup root@203.0.113.9 --recover /mnt/backups")
	must(t, err)
	toLab := strings.NewReplacer("203.0.113.9", server.Address, "/mnt/backups", "/srv/saved/backups")
	unconfirmed := onWorkstation + "exec " + toLab.Replace(strings.TrimSpace(block)) + " --release /srv/dist"
	command := unconfirmed + " --yes"

	wrong, err := archive.NewKey()
	must(t, err)
	workstation.shell(`echo "$1" >/srv/saved/wrong.key`, wrong.Text("other", l.ended))
	workstation.mustFail(command+" --key-file wrong.key", "wrong key")
	workstation.mustFail(command+" --recover /srv", "there is no repository")
	workstation.mustFail(unconfirmed, "restored on n1")
	server.shell("[ ! -e /srv/mesh ]")

	workstation.interruptAt(command, " carry ", func() { server.shell("kill -9 $(pidof mesh-genesis)") })
	l.checkKeyIsAbsent(server, workstation)
	workstation.interruptAt(command, "this workstation is the operator", func() { workstation.shell("kill -9 $(pidof mesh)") })
	workstation.mustFail(onWorkstation+"mesh setup root@"+server.Address+" --yes", "a recovery is unfinished")
	server.mustFail("mesh-genesis install --dir /srv/mesh", "a recovery is unfinished")

	var out, previous string
	workstation.followScript(command, func(line string) bool {
		if previous == "run on n3:" {
			n3.shell(line)
		}
		previous = strings.TrimSpace(line)
		out += line + "\n"
		return false
	})
	for _, want := range []string{"joining the mesh as n2", "https://shop.example.test/: 200 OK", "its context production", "CHANGE TO", "wrote backup"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q", want)
		}
	}
	if strings.Contains(out, "run on n2") || strings.Contains(out, "invite n2") {
		t.Error("the output asks to rejoin n2, want the command to do that")
	}
	l.checkKeyIsAbsent(server, workstation)

	listed := workstation.shell(onWorkstation + "mesh backup ls _mesh -o json 2>&1") // a note about SSH would not be JSON
	var backups api.DataBackups
	must(t, json.Unmarshal([]byte(listed), &backups))
	if newest := backups.Backups[0]; newest.Time.Before(l.ended) {
		t.Errorf("the mesh's newest backup is of %s, want one after its loss at %s", newest.Time, l.ended)
	}
}

// prepareWorkstation returns a machine with the CLI, the release, the recovery key and the lost mesh's context. It moves the key off
// the server.
func (l lostMesh) prepareWorkstation(server, survivor machine) machine {
	workstation := findMachine(server.t, recoveryLab.Lab, "m7")
	key := workstation.shell(`rm -rf /root/.ssh /root/.config/mesh /usr/local/bin/mesh-*; umask 077
mkdir -p /root/.ssh /root/.config/mesh/contexts /srv/saved /srv/dist; echo "$2" >/srv/saved/recovery.key
echo "$1" >/root/.config/mesh/contexts/production.json; echo production >/root/.config/mesh/default-context
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub`, l.context, server.shell("cat /srv/saved/recovery.key"))
	server.shell("rm /srv/saved/recovery.key /srv/saved/s3.env /usr/local/bin/mesh /usr/local/bin/mesh-*")
	for _, m := range []machine{server, survivor} {
		m.installDebianPackages("openssh-server")
		m.shell(`mkdir -p /root/.ssh; echo "$1" >/root/.ssh/authorized_keys`, key)
		m.startSSHD()
		workstation.shell(`echo "$1 $2" >>/root/.ssh/known_hosts`, m.Address, m.shell("cat /etc/ssh/ssh_host_ed25519_key.pub"))
	}
	const copyRelease = `cd "$0"; cp *.deb install.sh SHA256SUMS "$1"`
	must(server.t, run(exec.CommandContext(server.t.Context(), "sh", "-ec", copyRelease, l.saved+"/release", workstation.Path("/srv/dist"))))
	return workstation
}

func (l lostMesh) checkKeyIsAbsent(server, workstation machine) {
	server.t.Helper()
	const search = `find /srv /tmp /var/tmp /var/cache /var/log /run /root -xdev -type f -size -64k -exec grep -lsF "$1" {} + || true`
	if found := server.shell(search, workstation.shell("grep ^AGE-SECRET /srv/saved/recovery.key")); found != "" {
		server.t.Errorf("the server has the recovery key in %s", found)
	}
}
