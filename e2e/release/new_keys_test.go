//go:build packages

package release

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

const newKeysPage = "operations/new-keys.md"

var distant = recordsApp{"distant", onGitHost, "postgresql", 8089} // on n3, with its database on n1

// stolenKeys are the contents of the files in which the first node has the mesh's keys and credentials, by path.
type stolenKeys map[string]string

// stealKeys copies what a backup of the mesh reveals: the installer's and the node's keys, and every secret that is sealed to the node.
// It leaves out what keeps its value: applications' secrets, and files that are no keys.
func (m machine) stealKeys() stolenKeys {
	stolen := stolenKeys{}
	list := m.shell(`cd /srv/mesh; find genesis/keys operator.json node/state/identity node/var/lib/mesh/catalogue/key \
node/etc/mesh/*/secrets node/etc/mesh/postgres/tls node/var/lib/mesh/postgres/grants -maxdepth 1 -type f \
! -name safe-defaults ! -name s3.json ! -name 'retired-*' ! -name '.*'`)
	for path := range strings.FieldsSeq(list) {
		stolen[path] = m.shell(`base64 -w0 "/srv/mesh/$1"`, path)
	}
	m.shell(`rm -rf /srv/stolen; mkdir /srv/stolen; cd /srv/mesh; cp --parents -t /srv/stolen "$@"`, slices.Collect(maps.Keys(stolen))...)
	return stolen
}

// checkReplaced fails if any of the present files has the content of a stolen one.
func (s stolenKeys) checkReplaced(m machine) {
	m.t.Helper()
	m.shell("mv /srv/stolen /srv/stolen.before")
	defer m.shell("rm -r /srv/stolen; mv /srv/stolen.before /srv/stolen")
	for path, content := range m.stealKeys() {
		if slices.Contains(slices.Collect(maps.Values(s)), content) {
			m.t.Errorf("%s still has a stolen value", path)
		}
	}
}

// loginScript tries the logins in /srv/stolen at the machine's servers, and prints a line for each.
const loginScript = `cd /srv/stolen; . /srv/mesh/addresses.sh
field() { sed -n "s/.*\"$1\": *\"\([^\"]*\)\".*/\1/p" "$2"; }
try() { name=$1; shift; if "$@" >/dev/null 2>&1; then echo "accepted $name"; else echo "refused $name"; fi; }
sql() { docker exec "$(docker ps -qf label=mesh.id=server -f label=mesh.module=postgres)" psql "$1" -c 'SELECT 1'; }
https() { curl -fsk --noproxy '*' --max-time 20 "$@"; }
amqp() { docker exec "$broker" rabbitmqctl authenticate_user "$1" "$2"; }
broker=$(docker ps -qf label=mesh.module=broker)
try operator https -X POST -d '{}' -H 'Content-Type: application/json' -H "Authorization: Bearer $(field token operator.json)" \
  "https://$address:$controller_port/api/mesh/nodes/list"
for module in controller catalogue; do
  try "$module's database" sql "$(field url node/etc/mesh/$module/secrets/database.json)"
done
port=$(field url node/etc/mesh/controller/secrets/database.json | sed 's/.*:\([0-9]*\)\/.*/\1/')
try superuser sql "postgres://postgres:$(cat genesis/keys/superuser)@$address:$port/postgres"
for grant in node/var/lib/mesh/postgres/grants/*; do
  try "$grant" sql "postgres://$(field user "$grant"):$(field password "$grant")@$address:5432/$(field database "$grant")"
done
admin=node/etc/mesh/controller/secrets/broker-admin.json
try "broker's administrator" https -u "$(field user $admin):$(field password $admin)" "$(field url $admin)/api/whoami"
store=node/etc/mesh/builder/secrets/artifact-store.json
try "builder's registry token" https -H "Authorization: Bearer $(field password $store)" "$(field url $store)/v2/"
[ -n "$broker" ] || exit 0
try "controller's account" amqp controller "$(cat genesis/keys/controller-account)"
try "host's account" amqp node.n1 "$(cat genesis/keys/node-account)"
try "builder's account" amqp builder.n1 "$(field url node/etc/mesh/builder/secrets/broker.json | sed 's/.*:\([^:@]*\)@.*/\1/')"`

// checkStolenLogins fails unless the servers have the wanted response to each stolen login.
func (m machine) checkStolenLogins(want string) {
	m.t.Helper()
	out := m.shell(loginScript)
	m.t.Log(out)
	for line := range strings.Lines(out) {
		if !strings.HasPrefix(line, want) {
			m.t.Errorf("%s, want it to be %s", strings.TrimSpace(line), want)
		}
	}
}

func (m machine) newestBackup(module string) string {
	var listed api.DataBackups
	must(m.t, json.Unmarshal([]byte(m.shell(`mesh backup ls "$1" -o json`, module)), &listed))
	return listed.Backups[0].ID
}

// wantPage waits until an application responds, which it may not while its machine boots, and compares its page.
func (a recordsApp) wantPage(m machine, want string) {
	m.t.Helper()
	m.retryShell(fmt.Sprintf(`curl -fsS --max-time 10 http://%s:%d/cgi-bin/records`, m.Address, a.port))
	if got := a.request(m, ""); got != want {
		m.t.Errorf("the page of %s:\n%s\nwant:\n%s", a.name, got, want)
	}
}

// keyLab is a mesh of three nodes. The databases are on n1.
type keyLab struct {
	publicServers
	machines map[recordsApp]machine
	pages    map[recordsApp]string
}

// TestNewKeys replaces the keys of three nodes, one of which is off, and kills the repair at each step.
func TestNewKeys(t *testing.T) {
	l := startOwnLab(t, "keys", 4)
	find := func(name string) machine { return findMachine(t, l, name) }
	k := keyLab{publicServers: publicServers{find("m1"), find("m2"), find("m4"), find("m3"), find("git")}}
	defer k.server.logStateIfFailed()
	k.install(t)
	backup, stolen := k.server.newestBackup(diary.name), k.server.stealKeys()
	k.server.checkStolenLogins("accepted")
	k.node.shell("cp /var/lib/mesh/host/declaration.json /srv/old-declaration.json")
	backedUp := k.pages[diary]
	k.pages[diary] = diary.request(k.server, "unsaved")
	remote.push(k.server, "undeployed")
	must(t, k.thirdNode.Kill())

	k.replaceKeysWithInterruptions(t)
	k.server.checkStolenLogins("refused")
	stolen.checkReplaced(k.server)
	for _, app := range []recordsApp{diary, notes, remote} {
		app.wantPage(k.machines[app], k.pages[app])
	}
	k.user("mesh doctor || true", "node n3: it still trusts the replaced keys")

	t.Log("the third node returns")
	must(t, k.thirdNode.Start(t.Context()))
	k.thirdNode.startSSHD()
	k.user("mesh setup root@"+k.thirdNode.Address+" --join n3 --yes", "is the node n3")
	distant.wantPage(k.thirdNode, k.pages[distant])

	t.Log("a backup from before the new keys restores, and releases keep the data")
	for _, first := range []string{"true", "mesh backup run diary"} { // before and after its first backup for the new key
		k.user(first + "; mesh backup restore diary " + backup + " --yes")
		diary.wantPage(k.server, backedUp)
		diary.request(k.server, "later")
	}
	diary.write(k.server, "2")
	k.server.shell("cd /srv/apps/diary; mesh deploy --yes")
	k.user("mesh push --behind --yes; mesh audit verify")
	for app, version := range map[recordsApp]string{diary: "version 2", remote: "version undeployed"} {
		if page := app.request(k.machines[app], ""); !strings.HasPrefix(page, version) || !strings.Contains(page, "\nsaved") {
			t.Errorf("the page of %s:\n%s\nwant %s with its record", app.name, page, version)
		}
	}
	if findings := k.user("mesh doctor || true"); strings.Contains(findings, " keys.") {
		t.Error("doctor still reports keys.rejoin or keys.update")
	}
	k.server.shell("mesh-genesis install --dir /srv/mesh; mesh-genesis verify --dir /srv/mesh")
	k.node.mustFail("mesh-host apply --file /srv/old-declaration.json", "not signed by this mesh's declaration key")
}

func (k *keyLab) install(t *testing.T) {
	k.prepare(t, k.server, k.node, k.thirdNode)
	k.server.shell("mkdir /srv/backups")
	k.user("mesh setup root@" + k.server.Address + " --release /srv/dist --backup /srv/backups --yes")
	diary.launch(k.server, k.internet, "n1") // while there is no other node
	k.user("mesh setup root@" + k.node.Address + " --release /srv/dist --join n2 --yes")
	k.user("mesh setup root@" + k.thirdNode.Address + " --release /srv/dist --join n3 --yes")
	k.user("mesh backup schedule '0 0 29 2 *'")
	k.machines = map[recordsApp]machine{diary: k.server, notes: k.server, remote: k.node, distant: k.thirdNode}
	k.pages = map[recordsApp]string{}
	notes.launch(k.server, k.internet, "n1")
	remote.launch(k.server, k.internet, "n2")
	distant.launch(k.server, k.internet, "n3")
	for app, m := range k.machines {
		k.pages[app] = app.request(m, "saved")
	}
	k.user("mesh backup run diary; mesh backup run _mesh")
}

func (k *keyLab) replaceKeysWithInterruptions(t *testing.T) {
	block, err := testenv.CodeBlockFrom("../../docs/"+newKeysPage, "mesh setup root@203.0.113.5 --new-keys")
	must(t, err)
	command := strings.ReplaceAll(strings.TrimSpace(block), "203.0.113.5", k.server.Address) + " --yes"
	killRepair := func() { k.server.shell(`kill -9 $(pidof mesh-genesis)`) }
	for _, step := range []string{
		"creating the new keys", "stopping the controller", "replacing the keys in the database", "installing the new keys",
		"replacing the broker's accounts", "restarting the host",
	} {
		k.workstation.interruptAt(asUser+"exec "+command, step, killRepair)
	}
	k.server.mustFail("mesh-genesis upgrade --dir /srv/mesh", "a replacement of the keys is unfinished")
	k.workstation.interruptAt(asUser+"exec "+command, "restarting the servers", func() { must(t, k.server.CutPower(t.Context())) })
	must(t, k.server.Start(t.Context()))
	k.server.startSSHD()
	k.workstation.interruptAt(asUser+"exec "+command, "==> joining the mesh", func() { k.workstation.shell("kill -9 $(pidof mesh)") })
	k.user(command, "the mesh has new keys", "n3 still trusts the old keys", "the recovery key is in", "Then delete the file")
}

// TestNewKeysAfterRestore replaces the keys on the server itself, with a foundation of processes. It then restores that mesh on
// another machine, as after an intrusion.
func TestNewKeysAfterRestore(t *testing.T) {
	l := startOwnLab(t, "rekey", 2)
	m, next := findMachine(t, l, "m1"), findMachine(t, l, "m2")
	for _, each := range []machine{m, next} {
		each.shell("rm /usr/local/bin/mesh /usr/local/bin/mesh-*")
		each.runDocumented(installPage, downloadCommand)
	}
	defer m.logStateIfFailed()
	m.shell(`mesh-genesis install --dir /srv/mesh --address "$1" --foundation processes`, m.Address)
	diary.launch(m, m, "n1")
	page := diary.request(m, "saved")
	m.shell(`mkdir -p /srv/saved/backups; cd /srv/saved; mesh backup key >recovery.key
mesh backup target /srv/saved/backups --key-file recovery.key; mesh backup schedule '0 0 29 2 *'; mesh backup run`)
	stolen := m.stealKeys()
	m.checkStolenLogins("accepted")

	m.mustFail(repairCommand+" --new-keys --yes", "--new-key-file")
	m.mustFail(repairCommand+" --new-keys --new-key-file /srv/saved/unused.key", "pass --yes")
	m.mustFail(repairCommand+" --new-keys --yes --new-key-file /srv/saved/recovery.key", "present recovery key")
	t.Log(m.shell(repairCommand + " --new-keys --yes --new-key-file /srv/saved/recovery-2.key"))
	m.checkStolenLogins("refused")
	stolen.checkReplaced(m)
	diary.wantPage(m, page)
	m.shell("mesh backup run")
	m.mustFail("mesh backup fetch /srv/saved/backups/keys-* --key-file /srv/saved/recovery.key", "pass the key")

	stolen = m.stealKeys()
	for _, dir := range []string{"/srv/saved", "/srv/stolen"} {
		copyDirectory(t, m.Path(dir), next.Path(dir))
	}
	must(t, m.Kill())
	defer next.logStateIfFailed()
	t.Log(next.shell(`cd /srv/saved; sed -i "s/$1/$2/g" $(find /srv/stolen -name '*.json')
mesh-genesis restore --dir /srv/mesh --from /srv/saved/backups --key-file recovery-2.key --address "$2" --new-keys --new-key-file recovery-3.key`,
		m.Address, next.Address))
	next.checkStolenLogins("refused")
	stolen.checkReplaced(next)
	diary.wantPage(next, page)
	next.shell("mesh backup run; mesh backup fetch /srv/saved/backups --key-file /srv/saved/recovery-3.key")
}
