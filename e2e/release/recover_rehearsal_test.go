//go:build packages

package release

import (
	"encoding/json"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// hashTarget includes the times of the directories, which show a lock file that was removed again.
const hashTarget = `cd /srv/saved/backups; { find . -printf '%p %T@\n'; find . -type f -exec sha256sum {} +; } | sort | sha256sum`

// rehearse recovers a copy of production on a server, from that server's /srv/saved.
func (l lostMesh) rehearse(production, server machine) {
	t := server.t
	defer server.logStateIfFailed()
	workstation := l.prepareWorkstation(server)
	recovery := documentedSetup(server, "/mnt/backups") + " --yes"
	// Production's controller is open to every machine, unlike its applications' ports. Any status will do.
	requestProduction := "curl -ksS --max-time 10 -o /dev/null https://" + production.Address + ":" +
		production.shell(`sed -n 's/.*"url": *"https:.*:\([0-9]*\)".*/\1/p' /srv/mesh/operator.json`)
	server.shell(requestProduction)
	before := server.shell(hashTarget)
	const hashContexts = "cd /root/.config/mesh; sha256sum default-context contexts/production.json"
	contexts := workstation.shell(hashContexts)

	workstation.mustFail(recovery, "still runs at "+production.Address)
	server.shell("[ ! -e /srv/mesh ]")
	workstation.interruptAt(recovery+" --rehearse", "waiting for the modules", func() { workstation.shell("kill -9 $(pidof mesh)") })
	workstation.mustFail(recovery, "has a rehearsal")
	workstation.followScript(recovery+" --rehearse", nil)
	if after := workstation.shell(hashContexts); after != contexts {
		t.Errorf("the digests of production's context = %s, want %s", after, contexts)
	}
	for _, app := range firstApps {
		l.checkPage(server, app)
		if page := app.request(production, ""); strings.Contains(page, "recovered") {
			t.Errorf("a write to the rehearsal's %s has reached production:\n%s", app.name, page)
		}
	}

	var status api.Status
	inRehearsal := onWorkstation + "mesh --context rehearsal-" + server.Address + " "
	must(t, json.Unmarshal([]byte(workstation.shell(inRehearsal+"status -o json 2>/dev/null")), &status))
	if !status.Rehearsal || len(status.Nodes) != 1 {
		t.Errorf("rehearsal = %t with %d nodes, want true with 1", status.Rehearsal, len(status.Nodes))
	}
	for _, command := range []string{
		"backup run", "backup run notes", "backup target /srv/saved/backups --key-file recovery.key", "node invite n2",
	} {
		workstation.mustFail(inRehearsal+command, "this mesh is a rehearsal")
	}
	doctor := server.shell("mesh status || true; mesh doctor || true")
	t.Log(doctor)
	for _, refused := range []string{"mesh backup run", "mesh backup target", "mesh node invite"} {
		if strings.Contains(doctor, refused) {
			t.Errorf("mesh doctor advises %s, which a rehearsal refuses", refused)
		}
	}

	container, _, _ := strings.Cut(server.containerIDs(bank.name)[bank.name], "\n")
	server.mustFail(requestProduction, "curl: (7)")
	pid := server.shell(`docker inspect --format '{{.State.Pid}}' "$1"`, container)
	server.mustFail("nsenter --net --target "+pid+" "+requestProduction, "curl: (7)")

	server.shell("mesh-genesis uninstall --dir /srv/mesh --yes")
	server.shell(requestProduction)
	if alerts := l.alerts.from(server.Address); alerts != "" {
		t.Errorf("the rehearsal has sent alerts:\n%s", alerts)
	}
	if after := server.shell(hashTarget); after != before {
		t.Errorf("the target's digest = %s, want %s as before the rehearsal", after, before)
	}
}
