//go:build packages

package release

import (
	"strconv"
	"testing"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/smallserver"
)

const unattendedDeploys = 50

// TestSmallServerProtectsItself uses one machine with 2 GB of memory and 4 GB of free disk.
func TestSmallServerProtectsItself(t *testing.T) {
	server, err := startOwnLab(t, "small", 1).Machine("m1")
	must(t, err)
	machine{server, t}.installSmallServer()
	t.Run("Workers", func(t *testing.T) { machine{server, t}.smallServer().StartTooManyWorkers("site") })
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

func (m machine) smallServer() smallserver.Server {
	return smallserver.Server{T: m.t, Shell: m.shell, Timeout: 4 * time.Minute, PollSeconds: 1}
}

func (m machine) deployBesideLeaks() {
	s := m.smallServer()
	checkServers := s.WatchServers()
	stop := s.WriteNotes()
	s.StartInContainer("pool", `for i in $(seq 110); do (sleep 9999 | psql "$DATABASE_URL") & sleep 0.2; done; wait`)
	s.LeakMemory(0)
	for version := 1; version <= unattendedDeploys; version++ {
		m.t.Log(m.shell(`cd site; echo "version $1." >version; mesh deploy -y >../deploy.log 2>&1 || { cat ../deploy.log; exit 1; }
echo "$(date +%T) deploy $1: $(df -h --output=avail,pcent /srv | tail -1)"`, strconv.Itoa(version)))
	}
	s.AwaitOutput("page site", "version "+strconv.Itoa(unattendedDeploys)+".")
	s.AwaitOutput("mesh doctor", "killed a process of hog", "databases.connections", "pool uses")
	// Without its local image, the rollback depends on what retention has left in the registry.
	m.t.Log(m.shell("mesh node prune n1 -y; docker image prune -af >/dev/null; mesh rollback site -y"))
	s.AwaitOutput("page site", "version "+strconv.Itoa(unattendedDeploys-1)+".")
	if failures := stop(); failures != "" {
		m.t.Errorf("requests to notes have failed:\n%s", failures)
	}
	checkServers()
	m.shell("mesh restart hog -y; mesh restart pool -y")
}

func (m machine) fillDiskAndReboot() {
	s := m.smallServer()
	m.shell("mesh registry retain --grace 0 --keep 1 -y; mesh node prune n1 -y")
	s.WriteNotes()
	s.AwaitOutput("mesh doctor | grep -c node.disk", "0")
	// The builds may have raised disk.low. Skip the hour after which the disk counts as recovered.
	s.AwaitOutput(`mesh exec postgres/server -- psql -U postgres mesh -At -c "UPDATE mesh.disk_levels SET normal_since = normal_since - interval '1 hour'" \
  -c "SELECT 'level ' || coalesce(max(level), 0) FROM mesh.disk_levels"`, "level 0")
	s.FillDisk()
	must(m.t, m.Kill())
	must(m.t, m.Start(m.t.Context()))
	s.CheckFullDisk()
	m.t.Log(m.shell("mesh node prune n1 -y; mesh logs controller >/dev/null; mesh stop pool -y; mesh rm site -y"))
	s.FreeDisk()
}

func (m machine) fillDiskWithoutHost() {
	s := m.smallServer()
	stop := s.WriteNotes()
	m.shell(`/srv/mesh/programs/mesh-host stop --root /srv/mesh/node; fallocate -l 7G /srv/other || true; cat /dev/zero >/srv/rest || true`)
	m.shell("for i in $(seq 8); do timeout 5 mesh restart hog -y & done; wait") // the broker fails to store these commands
	s.AwaitOutput("mesh-genesis status --dir /srv/mesh | tail -1", "no space left", "mesh-genesis repair")
	m.t.Log(m.shell("mesh-genesis repair --dir /srv/mesh"))
	stop()
	s.CheckNoNoteIsLost()
	s.AwaitOutput("mesh doctor", "no space left")
}
