package releases_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// wantRunning plays the hosts until a step has started, and checks the nodes whose steps are then running.
func (l *lab) wantRunning(id int64, step int, want string) {
	l.T.Helper()
	var nodes []string
	for _, s := range l.runUntil(id, step).Steps {
		if s.State == api.StepRunning {
			nodes = append(nodes, s.Node)
		}
	}
	if got := strings.Join(nodes, " "); got != want {
		l.T.Errorf("at step %d, steps run on %q, want %q", step, got, want)
	}
}

func TestBatchesFollowAHealthyReplicaAndAreRolledBack(t *testing.T) {
	l := newLab(t)
	l.assign("shop", "n4")
	l.finish(l.start(api.ReleaseIn{Module: "shop", Batch: "100%"}), api.ReleaseSucceeded)
	deploy := func(version, batch string) int64 {
		l.build("shop", version)
		l.log = nil
		return l.start(api.ReleaseIn{Module: "shop", Batch: batch})
	}
	l.wantRefused(api.ReleaseIn{Module: "shop", Batch: "0%"}, "invalid batch size")

	id := deploy("2", "50%")
	l.wantRunning(id, 1, "n1")
	l.wantLog("migrate")
	l.wantRunning(id, 2, "n2 n3")
	l.wantRunning(id, 4, "n4")
	l.finish(id, api.ReleaseSucceeded)

	l.broken = "n1 shop=3"
	l.finish(deploy("3", "100%"), api.ReleaseRolledBack)
	l.wantLog("migrate, n1 shop=3 fails")

	l.broken = "n3 shop=4"
	id = deploy("4", "100%")
	l.wantRunning(id, 2, "n2 n3 n4")
	l.finish(id, api.ReleaseRolledBack)
	l.wantLog("migrate, n1 shop=4, n2 shop=4, n3 shop=4 fails, n4 shop=4, n2 shop=2, n4 shop=2, n1 shop=2")
	l.wantRefused(api.ReleaseIn{Module: "shop"}, "failed before")

	id = deploy("5", "2")
	l.wantRunning(id, 4, "n4")
	reconciletest.Do(l.Mesh, api.ReleaseCancel, api.ReleaseRef{ID: id})
	l.wantRunning(id, 6, "n3 n2")
	l.finish(id, api.ReleaseRolledBack)
	l.wantVersions("shop", "n1=2 n2=2 n3=2 n4=2")

	// No failing replica stops a rollback, but a batch waits until one outside it serves.
	l.finish(deploy("6", "100%"), api.ReleaseSucceeded)
	l.crashed = "n1"
	id = l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback, Batch: "100%"})
	l.wantRunning(id, 1, "n2")
	l.wantRunning(id, 2, "n3 n4")
	l.finish(id, api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=2 n2=2 n3=2 n4=2")
}

func TestBatchNeverHoldsAllRunningReplicas(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	l.assign("shop", "n4")
	var got []string
	for _, s := range reconciletest.Do(l.Mesh, api.ReleasePreview, api.ReleaseIn{Module: "shop", Batch: "100%"}).Steps {
		if s.Kind == api.StepReplica {
			got = append(got, s.Node+"="+strconv.Itoa(s.Batch))
		}
	}
	if want := "n4=0 n1=1 n2=1 n3=2"; strings.Join(got, " ") != want {
		t.Errorf("batches = %v, want %s", got, want)
	}
}
