//go:build packages

package release

import (
	"encoding/json"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

const onWorkstation = "unset MESH_CONTEXT; cd /srv/saved\n"

// documentedSetup returns the recovery page's command for a target, with the lab's addresses.
func documentedSetup(server machine, target string) string {
	block, err := testenv.CodeBlockFrom("../../docs/"+recoveryPage, "mesh setup root@203.0.113.9 --recover "+target)
	must(server.t, err)
	toLab := strings.NewReplacer("203.0.113.9", server.Address, "/mnt/backups",
		"/srv/saved/backups", "https://s3.example.com/backups", joinedBucket)
	return onWorkstation + "exec " + toLab.Replace(strings.TrimSpace(block)) + " --release /srv/dist"
}

// recoverFromDirectory provokes each refusal on a blank server, and then kills the recovery once at each step.
func (l lostMesh) recoverFromDirectory(server machine) {
	workstation := l.prepareWorkstation(server)
	unconfirmed := documentedSetup(server, "/mnt/backups")
	command := unconfirmed + " --yes"

	wrong, err := backupfile.NewKey()
	must(server.t, err)
	workstation.shell(`echo "$1" >/srv/saved/wrong.key`, wrong.Text("other", l.ended))
	workstation.mustFail(command+" --key-file wrong.key", "wrong key")
	workstation.mustFail(command+" --recover /srv", "there is no repository")
	server.shell("cd /srv/saved/backups/modules/bank; mv config /srv/bank-config; echo damaged >config")
	workstation.mustFail(command, "list the backups of bank")
	server.shell("mv /srv/bank-config /srv/saved/backups/modules/bank/config")
	server.shell("mkdir /srv/small; mount -t tmpfs -o size=500m small /srv/small")
	workstation.mustFail(command+" --dir /srv/small/mesh", "nothing was changed")
	workstation.mustFail(unconfirmed, "restored on n1")
	server.shell("[ ! -e /srv/mesh ]; [ ! -e /srv/small/mesh ]")

	killedAt := map[string]bool{}
	var lastPhase string
	for {
		var last string
		workstation.followScript(command, func(line string) bool {
			step := recoveryStep.FindString(line)
			// The installer outlives the CLI, and would finish its phases.
			startsInstaller := step == "==> recovering the" || step == "==> resuming the"
			if step == "" || killedAt[step] || (startsInstaller && !strings.HasSuffix(lastPhase, " proof")) {
				return false
			}
			killedAt[step] = true
			last = step
			if strings.HasPrefix(step, "==>") {
				workstation.shell("kill -9 $(pidof mesh) || true") // it may have ended
			} else {
				server.shell("kill -9 $(pidof mesh-genesis) || true")
			}
			return true
		})
		if last == "" {
			break
		}
		if !strings.HasPrefix(last, "==>") {
			lastPhase = last
		}
		if strings.HasSuffix(last, " carry") {
			l.checkKeyIsAbsent(server, workstation)
			workstation.mustFail(onWorkstation+"mesh setup root@"+server.Address+" --yes", "a recovery is unfinished")
			server.mustFail("mesh-genesis install --dir /srv/mesh", "a recovery is unfinished")
		}
	}
	if len(killedAt) < 15 {
		server.t.Errorf("the recovery was killed at %v, want each announcement and each phase of the installer", killedAt)
	}
}

// recoveryStep matches an announcement of the CLI, or a phase of the installer.
var recoveryStep = regexp.MustCompile(`^==> \w+ \w+|^ +\d+/\d+ [a-z-]+`)

// recoverFromBucket recovers a mesh with other nodes. SSH reaches n2, but not n3.
func (l lostMesh) recoverFromBucket(server, n2, n3 machine) {
	t := server.t
	workstation := l.prepareWorkstation(server, n2)
	var out, previous string
	workstation.followScript(documentedSetup(server, "https://")+" --yes", func(line string) bool {
		if previous == "run on n3:" {
			n3.shell(line)
		}
		previous = strings.TrimSpace(line)
		out += line + "\n"
		return false
	})
	for _, want := range []string{
		"joining the mesh as n2", "keeps the changes of edge", "https://shop.example.test/: 200 OK", "its context production", "CHANGE TO",
		"wrote backup",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q", want)
		}
	}
	if strings.Contains(out, "run on n2") || strings.Contains(out, "invite n2") {
		t.Error("the output asks to rejoin n2, want the command to do that")
	}
	l.checkKeyIsAbsent(server, workstation)
	if newest := workstation.newestMeshBackup(onWorkstation); newest.Before(l.ended) {
		t.Errorf("the mesh's newest backup is of %s, want one after its loss at %s", newest, l.ended)
	}
}

// newestMeshBackup runs the CLI after the given script.
func (m machine) newestMeshBackup(script string) time.Time {
	listed := m.shell(script + "mesh backup ls _mesh -o json 2>&1") // a note about SSH would not be JSON
	var backups api.DataBackups
	must(m.t, json.Unmarshal([]byte(listed), &backups))
	return backups.Backups[0].Time
}

// prepareWorkstation returns a machine with the CLI, the release, the recovery key and the lost mesh's context. It moves the key off
// the server.
func (l lostMesh) prepareWorkstation(server machine, survivors ...machine) machine {
	workstation := findMachine(server.t, recoveryLab.Lab, "m7")
	key := workstation.shell(`rm -rf /root/.ssh /root/.config/mesh /usr/local/bin/mesh-*; umask 077
mkdir -p /root/.ssh /root/.config/mesh/contexts /srv/saved /srv/dist; echo "$2" >/srv/saved/recovery.key
echo "$1" >/root/.config/mesh/contexts/production.json; echo production >/root/.config/mesh/default-context
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub`, l.context, server.shell("cat /srv/saved/recovery.key"))
	workstation.shell(`echo "$1" >/srv/saved/s3.env`, server.shell("cat /srv/saved/s3.env"))
	server.shell("rm /srv/saved/recovery.key /srv/saved/s3.env /usr/local/bin/mesh /usr/local/bin/mesh-*")
	for _, m := range append(survivors, server) {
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
