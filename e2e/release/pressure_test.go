//go:build packages

package release

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	unattendedDeploys = 50
	pressureTimeout   = 4 * time.Minute
	// curlPage defines the shell function "page MODULE PATH".
	curlPage = `page() { curl -fsSk --max-time 30 --resolve "$1.apps.test:443:127.0.0.1" "https://$1.apps.test/$2"; }` + "\n"
)

// TestSmallServerProtectsItself uses one machine with 2 GB of memory and 4 GB of free disk.
func TestSmallServerProtectsItself(t *testing.T) {
	server, err := startOwnLab(t, "small", 1).Machine("m1")
	must(t, err)
	machine{server, t}.installSmallServer()
	t.Run("Workers", func(t *testing.T) { machine{server, t}.startTooManyWorkers() })
	t.Run("Deploys", func(t *testing.T) { machine{server, t}.deployBesideLeaks() })
	t.Run("FullDisk", func(t *testing.T) { machine{server, t}.fillDiskAndReboot() })
	t.Run("Repair", func(t *testing.T) { machine{server, t}.fillDiskWithoutHost() })
}

func (m machine) installSmallServer() {
	must(m.t, m.Limit(m.t.Context(), 7*units.GB, 2*units.GB))
	m.shell("rm /usr/local/bin/mesh /usr/local/bin/mesh-*")
	m.runDocumented(installPage, downloadCommand)
	m.shell(lab.JoinMemoryLimit+`; mesh-genesis install --dir /srv/mesh --address "$1" --domain apps.test`, m.Address)
	m.t.Log(m.shell(`free=$(($(df -B1 --output=avail /srv | tail -1) + $(stat -c %s /srv/mesh/node/state/disk-reserve)))
[ $free -le 4000000000 ] || fallocate -l $((free - 4000000000)) /srv/system
for app in notes pool hog site; do cp -r /usr/src/mesh/e2e/release/testdata/pressure $app; done
sed -i '1s/.*/FROM local.mesh\/busybox:1/' hog/Dockerfile site/Dockerfile
echo 'RUN head -c 100000000 /dev/urandom >/www/assets' >>site/Dockerfile
for app in notes pool; do (cd $app; mesh launch --with postgresql --port 8080 -y); done
for app in hog site; do (cd $app; mesh launch --port 8080 -y); done
df -h /srv`))
}

// awaitOutput repeats a script until it prints all the given texts.
func (m machine) awaitOutput(script string, texts ...string) {
	m.t.Helper()
	var out string
	testenv.Eventually(m.t, pressureTimeout, script+" prints "+strings.Join(texts, " and "), func() bool {
		out = m.shell(curlPage + "(" + script + ") 2>&1 || true")
		for _, text := range texts {
			if !strings.Contains(out, text) {
				time.Sleep(time.Second) // faster polling would add to the pressure on the machine
				return false
			}
		}
		return true
	}, func() string {
		return out + "\n" + m.shell("df -h /srv; docker ps -a; tail -30 /srv/mesh/node/state/host.log")
	})
	m.t.Logf("%s\n%s", script, out)
}

// startInContainer runs a script in the background in a module's container.
func (m machine) startInContainer(module, script string) {
	m.t.Helper()
	m.shell(`docker exec -d "$(docker ps -q --filter "label=mesh.module=$1")" sh -c "$2"`, module, script)
}

// writeNotes inserts rows through the application notes, until stop returns the failures. It records the acknowledged rows.
func (m machine) writeNotes() (stop func() (failures string)) {
	m.shell(curlPage + `page notes cgi-bin/note >>acknowledged; touch /run/writing
(flock 9; while [ -e /run/writing ]; do page notes cgi-bin/note || true; sleep 0.5; done) 9>/run/writer >>acknowledged 2>failures &`)
	return func() string { return m.shell("rm -f /run/writing; flock /run/writer cat failures") }
}

func (m machine) checkNoNoteIsLost() {
	m.t.Helper()
	m.awaitOutput("page notes cgi-bin/note", "row ")
	m.awaitSuccess(`timeout 30 mesh exec notes -- sh -c 'psql "$DATABASE_URL" -Atc "TABLE notes"' >stored`)
	if lost := m.shell(`sed 's/^row //' acknowledged | grep -vxFf stored || true`); lost != "" {
		m.t.Errorf("lost rows:\n%s", lost)
	}
	m.t.Log(m.shell("wc -l acknowledged"))
}

// watchServers returns a check that none of Mesh's servers has restarted.
func (m machine) watchServers() (check func()) {
	const list = "pgrep -o beam.smp; pgrep -f 'postgres: checkpointe[r]'; pgrep -x 'mesh-(controller|ingress|registry|catalogue)' 2>/dev/null"
	before := m.shell(list)
	return func() {
		if after := m.shell(list); after != before {
			m.t.Errorf("the servers' processes = %q, want %q", after, before)
		}
	}
}

func (m machine) startTooManyWorkers() {
	checkServers := m.watchServers()
	m.startInContainer("site", `for i in $(seq 35); do (dd if=/dev/zero bs=60M count=1 | sleep 15) & done; wait`)
	m.awaitOutput("mesh doctor", "killed a process of site")
	m.shell("mesh restart site -y")
	checkServers()
}

func (m machine) deployBesideLeaks() {
	checkServers, stop := m.watchServers(), m.writeNotes()
	m.startInContainer("pool", `for i in $(seq 110); do (sleep 9999 | psql "$DATABASE_URL") & sleep 0.2; done; wait`)
	m.startInContainer("hog", `while :; do (while head -c 20000000 /dev/zero; do sleep 1; done) | dd bs=1990M count=1 iflag=fullblock of=/dev/null; done`)
	for version := 1; version <= unattendedDeploys; version++ {
		m.t.Log(m.shell(`cd site; echo "version $1." >version; mesh deploy -y >../deploy.log 2>&1 || { cat ../deploy.log; exit 1; }
echo "$(date +%T) deploy $1: $(df -h --output=avail,pcent /srv | tail -1)"`, strconv.Itoa(version)))
	}
	m.awaitOutput("page site", "version "+strconv.Itoa(unattendedDeploys)+".")
	m.awaitOutput("mesh doctor", "killed a process of hog", "databases.connections", "pool uses")
	// Without its local image, the rollback depends on what retention has left in the registry.
	m.t.Log(m.shell("mesh node prune n1 -y; docker image prune -af >/dev/null; mesh rollback site -y"))
	m.awaitOutput("page site", "version "+strconv.Itoa(unattendedDeploys-1)+".")
	if failures := stop(); failures != "" {
		m.t.Errorf("requests to notes have failed:\n%s", failures)
	}
	checkServers()
	m.shell("mesh restart hog -y; mesh restart pool -y")
}

func (m machine) fillDiskAndReboot() {
	m.shell("mesh registry retain --grace 0 --keep 1 -y; mesh node prune n1 -y")
	m.writeNotes()
	m.awaitOutput("mesh doctor | grep -c node.disk", "0")
	// The builds may have raised disk.low. Skip the hour after which the disk counts as recovered.
	m.awaitOutput(`mesh exec postgres/server -- psql -U postgres mesh -At -c "UPDATE mesh.disk_levels SET normal_since = normal_since - interval '1 hour'" \
  -c "SELECT 'level ' || coalesce(max(level), 0) FROM mesh.disk_levels"`, "level 0")
	nextEvent := m.shell("echo $(($(mesh events --type disk.low 2>/dev/null | grep -c node/n1) + 1))")
	m.shell(`size=$(df -B1 --output=avail /srv | tail -1); mesh exec hog -- fallocate -l $((size - 900000000)) /www/upload`)
	m.awaitOutput("mesh events --type disk.low | tail -n +"+nextEvent, "disk.low")
	m.awaitOutput("mesh doctor", "node.disk", ": hog (")

	// As root, the writer also takes the blocks that ext4 reserves, and it takes whatever is freed.
	m.startInContainer("hog", `i=0; while :; do fallocate -l 100000000 /www/upload$((i += 1)) || sleep 0.1; done`)
	const suspended = "suspended for filling it: hog"
	m.awaitOutput("mesh doctor", "no space left", suspended)
	must(m.t, m.Kill())
	must(m.t, m.Start(m.t.Context()))
	m.checkNoNoteIsLost()
	m.awaitOutput("mesh doctor", "the disk of /srv/mesh", suspended)
	m.awaitOutput("mesh events --type disk.full", "hog")
	m.awaitOutput("mesh-genesis status --dir /srv/mesh | tail -1", "no space left")
	m.t.Log(m.shell(`mesh node prune n1 -y; mesh logs controller >/dev/null; mesh stop pool -y; mesh rm site -y
mesh exec hog -- sh -c 'rm /www/upload*'`))
	m.awaitOutput("page hog", "version")
	m.awaitOutput("mesh doctor | grep -c node.disk", "0")
}

func (m machine) fillDiskWithoutHost() {
	stop := m.writeNotes()
	m.shell(`/srv/mesh/programs/mesh-host stop --root /srv/mesh/node; fallocate -l 7G /srv/other || true; cat /dev/zero >/srv/rest || true`)
	m.shell("for i in $(seq 8); do timeout 5 mesh restart hog -y & done; wait") // the broker fails to store these commands
	m.awaitOutput("mesh-genesis status --dir /srv/mesh | tail -1", "no space left", "mesh-genesis repair")
	m.t.Log(m.shell("mesh-genesis repair --dir /srv/mesh"))
	stop()
	m.checkNoNoteIsLost()
	m.awaitOutput("mesh doctor", "no space left")
}
