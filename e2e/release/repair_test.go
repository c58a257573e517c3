//go:build packages

package release

import (
	"bufio"
	"context"
	"net/netip"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab/labtest"
)

const repairCommand = "mesh-genesis repair --dir /srv/mesh"

// repairLab is separate from the others, because its machines change their addresses.
var repairLab labtest.Shared

var (
	diary    = recordsApp{"diary", snapshot, "postgresql", 8081}
	leakyApp = recordsApp{"leaky", hosted, "postgresql", 8082}
)

func repairMachine(t *testing.T, name string) machine {
	t.Helper()
	repairLab.Require(t, commandTimeout, func(ctx context.Context) error { return startLab(ctx, &repairLab, "repair", 3) })
	m, err := repairLab.Lab.Machine(name)
	must(t, err)
	return machine{m, t}
}

func installForRepair(t *testing.T, name, foundation string) machine {
	m := repairMachine(t, name)
	m.shell("rm /usr/local/bin/mesh /usr/local/bin/mesh-*")
	m.runDocumented(installPage, downloadCommand)
	m.shell(`mesh-genesis install --dir /srv/mesh --address "$1" --foundation "$2"`, m.Address, foundation)
	return m
}

func TestRepairServer(t *testing.T) {
	m := installForRepair(t, "m1", "containers")
	diary.launch(m, m, "n1")
	leakyApp.launch(m, m, "n1")
	diary.request(m, "saved")
	step := func(name string, check func(machine)) {
		t.Run(name, func(t *testing.T) {
			m := machine{m.Machine, t}
			defer m.logStateIfFailed()
			check(m)
		})
	}
	step("Connections", checkLeakedConnections)
	step("Token", checkReplacedToken)
	step("Rotation", checkRotatedSecrets)
	step("Address", checkNewAddress)
}

// This mesh's servers are processes, and its DHCP lease changes while it runs.
func TestRepairAddressOfProcesses(t *testing.T) {
	m := installForRepair(t, "m3", "processes")
	defer m.logStateIfFailed()
	old := m.takeAnotherAddress()
	m.shell(`routes=$(ip route show default); ip address del "$1/24" dev eth0; ip address add "$2/24" dev eth0; ip route replace $routes`, old, m.Address)
	t.Log(m.shell(repairCommand))
	site := recordsApp{"site", hosted, "", 8083}
	site.launch(m, m, "n1")
	site.request(m, "")
	m.shell("mesh-genesis verify --dir /srv/mesh")
}

// retryShell repeats a script until it succeeds, and logs its output.
func (m machine) retryShell(script string) {
	m.t.Helper()
	m.t.Log(m.shell(`end=$(($(date +%s) + 240))
until out=$(sh -ec "$1" 2>&1); do [ "$(date +%s)" -lt $end ] || { echo "$1: $out"; exit 1; }; sleep 1; done; echo "$out"`, script))
}

func checkLeakedConnections(m machine) {
	leak := func(app recordsApp) {
		m.shell(`docker exec -d "$1" sh -c 'for i in $(seq 60); do sleep 900 | psql "$DB_URL" & sleep 0.1; done; wait'`, m.containerIDs(app.name)[app.name])
	}
	defer m.shell("mesh restart leaky --yes; mesh restart diary --yes")
	leak(leakyApp)
	m.retryShell("mesh doctor | grep -A1 'leaky uses 50 of the 50 connections'")
	diary.request(m, "beside-a-leak")

	leak(diary) // two halves would fill the server
	m.retryShell("mesh doctor | grep -A1 'diary uses .* nearly full'")
	m.retryShell("mesh doctor | grep -A1 'leaky uses [34][0-9] of'")
	m.shell(`docker restart "$1"`, m.containerIDs("controller")["controller"])
	m.retryShell("mesh node ls")
}

func checkReplacedToken(m machine) {
	const file = "/srv/mesh/operator.json"
	m.shell(`cp "$1" /srv/revoked.json; mesh operator token operator --out /srv/laptop.json --yes; cp /srv/laptop.json "$1"
mesh-genesis install --dir /srv/mesh; mesh node ls`, file)

	m.shell(`cp /srv/revoked.json "$1"; mesh-genesis upgrade --dir /srv/mesh`, file)
	m.mustFail("mesh-genesis verify --dir /srv/mesh", "mesh-genesis repair")
	m.mustFail("mesh node ls", "mesh-genesis repair")
	m.t.Log(m.shell(repairCommand + "; mesh operator ls"))

	m.shell(`rm "$1"; mesh-genesis status --dir /srv/mesh | grep 'mesh-genesis repair'
/srv/mesh/programs/mesh-host stop --root /srv/mesh/node`, file)
	m.t.Log(m.shell(repairCommand+`; cp "$1" /srv/repaired.json; `+repairCommand, file))
	m.shell("mesh node ls --context /srv/repaired.json; mesh node ls --context /srv/laptop.json")
	m.mustFail("mesh node ls --context /srv/revoked.json", "unknown or expired token")
}

func checkRotatedSecrets(m machine) {
	for _, secret := range []string{"builder artifact-store", "catalogue git-server", "postgres tls"} {
		_, next, found := strings.Cut(m.shell("mesh secret rotate "+secret), "deploy it with: ")
		if !found {
			m.t.Fatalf("rotating %s printed no command", secret)
		}
		m.t.Log(next, "\n", m.shell(strings.ReplaceAll(next, " &&", " --yes &&")+" --yes"))
	}
	leakyApp.push(m, "rotated")
	m.shell("mesh deploy leaky --yes; grep builder/n1 /srv/mesh/node/var/lib/mesh/registry/revocations.json")
	diary.request(m, "rotated")
}

// takeAnotherAddress chooses an unused address of the lab's network for the machine's next boot.
func (m machine) takeAnotherAddress() (old string) {
	address := netip.MustParseAddr(m.Address).As4()
	address[3] += 100
	old, m.Address = m.Address, netip.AddrFrom4(address).String()
	return old
}

func checkNewAddress(m machine) {
	other, err := repairLab.Lab.Machine("m2")
	must(m.t, err)
	n2 := machine{other, m.t}
	n2.shell(m.shell("mesh node invite n2 2>/dev/null"))
	leakyApp.push(m, "undeployed")
	must(m.t, m.Kill())
	old := m.takeAnotherAddress()
	must(m.t, m.Start(m.t.Context()))

	readRows := "curl -fsS --max-time 10 http://" + m.Address + ":8081/cgi-bin/records | grep saved"
	n2.retryShell(readRows)
	m.retryShell("mesh doctor | grep -A1 'has lost its address'")
	n2.mustFail("busybox arping -c 2 -w 3 -I eth0 "+old, "Received 0 re") // another machine may have it now
	m.mustFail("mesh-genesis install --dir /srv/mesh --address "+m.Address, repairCommand)
	m.mustFail(repairCommand, "pending changes to leaky")

	m.killRepairAt("moving the servers")
	m.killRepairAt("moving the controller")
	m.mustFail("mesh-genesis upgrade --dir /srv/mesh", "unfinished")
	m.t.Log(m.shell(repairCommand))
	if left := m.shell(`ip address | grep -Fw "$1" || true; grep -rlFw "$1" /srv/mesh/operator.json /srv/mesh/node/etc || true`, old); left != "" {
		m.t.Errorf("the old address remains in:\n%s", left)
	}
	n2.shell(readRows)
	if page := diary.request(m, "moved"); strings.Count(page, "migration-1") != 1 {
		m.t.Errorf("the release job did not run exactly once:\n%s", page)
	}
	n2.shell(m.shell("mesh node invite n2 --rejoin --yes 2>/dev/null"))
	m.shell("mesh push --behind --yes")
	leakyApp.push(m, "2")
	diary.write(m, "2")
	m.t.Log(m.shell("mesh deploy leaky --yes; cd /srv/apps/diary; mesh deploy --yes; mesh rollback leaky --yes; mesh status; mesh doctor || true"))
	leakyApp.request(m, "rolled-back")
	if page := diary.request(m, ""); !strings.HasPrefix(page, "version 2") {
		m.t.Errorf("the page after a deploy:\n%s\nwant version 2", page)
	}
}

// killRepairAt runs the repair, and kills it when it prints the text.
func (m machine) killRepairAt(text string) {
	m.t.Helper()
	m.interruptAt("echo $$ >/run/repair.pid; exec "+repairCommand+" --push-pending", text, func() { m.shell(`kill -9 "$(cat /run/repair.pid)"`) })
}

// interruptAt runs a script to its end, and calls interrupt when it prints the text.
func (m machine) interruptAt(script, text string, interrupt func()) {
	m.t.Helper()
	cmd := m.Command(m.t.Context(), "sh", "-c", "exec 2>&1\n"+script)
	out, err := cmd.StdoutPipe()
	must(m.t, err)
	must(m.t, cmd.Start())
	defer cmd.Wait()
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if m.t.Log(lines.Text()); strings.Contains(lines.Text(), text) {
			interrupt()
			return
		}
	}
	m.t.Fatalf("the command ended without printing %q", text)
}
