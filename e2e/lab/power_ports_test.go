package lab

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The ports of the module "published".
const firstPublishedPort, lastPublishedPort = 9400, 9405

func TestLongPublishedPortsSurvivePowerCutsAtContainerStart(t *testing.T) {
	const cuts = 20
	f := sharedFleet(t)
	f.addRepository("published", nil)
	f.runMesh("build", "published")
	f.deployModule(f.m2, "page", "text=still here")
	f.deployModule(f.m2, "published")
	t.Cleanup(func() {
		f.runMesh("unassign", "published", "--node", "m2", "-y")
		f.runMesh("push", "m2", "-y")
	})
	restartsBefore := f.countDockerRestarts(f.m2)
	for cut := range cuts {
		text := fmt.Sprint("cut-", cut)
		f.runMesh("assign", "published", "--node", "m2", "--set", "text="+text)
		previous := f.listeningSocket(f.m2, lastPublishedPort)
		var release api.Release
		f.runMeshJSON(&release, "deploy", "published", "--detach", "-y")
		f.awaitNewListener(f.m2, lastPublishedPort, previous)
		delay := time.Duration(cut) * 10 * time.Millisecond
		time.Sleep(delay) // each cut hits a later moment of the start
		f.must(f.m2.Kill())
		f.must(f.m2.Start(t.Context()))

		f.waitFor("the release ends", func() bool {
			f.runMeshJSON(&release, "call", "releases/watch", fmt.Sprintf(`{"id": %d, "after": %d}`, release.ID, release.Revision))
			return release.Done()
		})
		t.Logf("cut after %s: %s; Docker restarts so far: %d", delay, release.State, f.countDockerRestarts(f.m2)-restartsBefore)
		if release.State != api.ReleaseSucceeded { // a slow boot counts as a lost node, which holds no version back
			t.Log(release.Message)
			f.waitNewReports()
			f.runMesh("deploy", "published", "-y")
		}
		for port := firstPublishedPort; port <= lastPublishedPort; port++ {
			f.waitFor(fmt.Sprintf("port %d serves %s", port, text), func() bool { return f.httpGet(f.m2, f.m3, port) == text })
		}
		f.waitFor("m2 serves the page", func() bool { return f.httpGet(f.m2, f.m3, 8095) == "still here" })
		f.waitAllApplied()
	}
	t.Logf("%d of %d cuts left a stale proxy", f.countDockerRestarts(f.m2)-restartsBefore, cuts)
}

// listeningSocket returns the inode of the socket that listens on a machine's TCP port, or "". It starts no process, so it is quick.
func (f fleet) listeningSocket(m *lab.Machine, port int) string {
	f.Helper()
	const local, state, inode = 1, 3, 9 // columns
	table, err := os.ReadFile(m.Path("/proc/1/net/tcp"))
	f.must(err)
	for line := range strings.Lines(string(table)) {
		if fields := strings.Fields(line); fields[local] == fmt.Sprintf("00000000:%04X", port) && fields[state] == "0A" {
			return fields[inode]
		}
	}
	return ""
}

func (f fleet) awaitNewListener(m *lab.Machine, port int, previous string) {
	f.Helper()
	for deadline := time.Now().Add(waitTimeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		if socket := f.listeningSocket(m, port); socket != "" && socket != previous {
			return
		}
	}
	f.Fatalf("timed out waiting for a new listener on %s:%d", m.Name, port)
}

// countDockerRestarts returns how often a machine's host has found leaked ports.
func (f fleet) countDockerRestarts(m *lab.Machine) int {
	f.Helper()
	log, err := os.ReadFile(m.Path("/var/lib/mesh/host/host.log"))
	f.must(err)
	return strings.Count(string(log), "restarting Docker")
}
