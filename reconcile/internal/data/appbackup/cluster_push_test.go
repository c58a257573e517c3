package appbackup

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
)

func TestPushUpdatesOneMemberAtATime(t *testing.T) {
	m := newClusterMesh(t)
	for _, c := range []struct{ version, state string }{{"2", api.ReleaseSucceeded}, {crashing, api.ReleaseRolledBack}} {
		m.record(clusterManifest(c.version))
		id := m.pushBehind()[0].Release
		if id == 0 {
			t.Fatalf("version %s was pushed to all members at once", c.version)
		}
		id = m.showRelease(id).Parts[0].ID
		m.tick()
		if got, want := describeSteps(m.showRelease(id), api.StepReplica), "replica n3 running, replica n4 pending, replica n2 pending"; got != want {
			t.Errorf("push of version %s: %s; want %s", c.version, got, want)
		}
		if push := m.finishRelease(api.Release{ID: id}); push.State != c.state {
			t.Errorf("push of version %s: state = %s (%s), want %s", c.version, push.State, push.Message, c.state)
		}
		m.settle()
		for _, node := range []string{"n2", "n3", "n4"} {
			if got := container(m.hosts[node].running.ResourcesOf(dbcluster.Module)).Env["VERSION"]; got != "2" {
				t.Errorf("after the push of version %s, %s runs version %s, want 2", c.version, node, got)
			}
		}
	}
	m.wantNoLostWrites()
}
