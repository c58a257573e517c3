package releases_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func (l *lab) awaitRollout(want string) (rollout api.Rollout) {
	l.T.Helper()
	l.serveUntil("the rollout has stopped", func() bool {
		rollout = reconciletest.Do(l.Mesh, api.RolloutList, api.None{}).Rollouts[0]
		return rollout.State != api.RolloutRunning
	})
	if rollout.State != want {
		l.T.Fatalf("rollout = %+v, want it to be %s", rollout, want)
	}
	return rollout
}

func TestRolloutStopsWhenItsOperatorIsRemoved(t *testing.T) {
	l := newPushLab(t)
	for _, name := range []string{"boss", "ci"} {
		reconciletest.Do(l.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: name, Grants: []api.Grant{{Role: "admin"}}})
	}
	l.build("blog", "2")
	_, err := api.RolloutStart.Do(t.Context(), l.As("ci"), api.RolloutStartIn{Plans: l.plans("n1", "n2", "n3"), Wave: "1"})
	l.check(err)
	reconciletest.Do(l.Mesh, api.OperatorRemove, api.OperatorRef{Name: "ci"})
	rollout := l.awaitRollout(api.RolloutPaused)
	l.wantVersions("blog", "n1=2 n2=1 n3=1")

	reconciletest.Do(l.Mesh, api.RolloutResume, api.RolloutResumeIn{ID: rollout.ID})
	l.awaitRollout(api.RolloutDone)
	l.wantLog("n1 blog=2, n2 blog=2, n3 blog=2")
}

func TestRolloutPausesAtTheFirstNodeThatFailsItsRequests(t *testing.T) {
	l := newPushLab(t)
	l.reportErrors(map[string]errorrate.Status{"1": failing("", 100), "2": failing(errorrate.Worse, 100)})
	l.build("blog", "2", func(m *schema.Manifest) { m.Soak = new(10) })
	reconciletest.Do(l.Mesh, api.RolloutStart, api.RolloutStartIn{Plans: l.plans("n1", "n2", "n3"), Wave: "1", Soak: 30})
	if rollout := l.awaitRollout(api.RolloutPaused); !strings.Contains(rollout.Message, "100 of 100 requests failed") {
		t.Errorf("message = %q, want the counts", rollout.Message)
	}
	l.wantLog("n1 blog=2, n1 blog=1")
}

func TestPausedRolloutEndsItsWave(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	id := reconciletest.Do(l.Mesh, api.RolloutStart, api.RolloutStartIn{Plans: l.plans("n1", "n2", "n3"), Wave: "1"}).ID
	reconciletest.Do(l.Mesh, api.RolloutPause, api.RolloutRef{ID: id})
	l.serveUntil("the push has ended", func() bool {
		return len(reconciletest.Do(l.Mesh, api.ReleaseList, api.ReleaseListIn{Active: true}).Releases) == 0
	})
	l.wantLog("n1 blog=2")
	reconciletest.Do(l.Mesh, api.RolloutResume, api.RolloutResumeIn{ID: id})
	l.awaitRollout(api.RolloutDone)
	l.wantLog("n2 blog=2, n3 blog=2")
}

func TestPushSendsNothingThatItsPlanHeldBack(t *testing.T) {
	l := newLab(t)
	l.pushAll("db succeeded, shop succeeded")
	scale := l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Counts: map[string]int{"run": 2}})
	l.build("shop", "2")
	plans := l.plans("n1", "n2", "n3")
	l.finish(scale, api.ReleaseSucceeded) // while the operator reads the plan
	l.plans(nodeNames...)
	if _, err := api.DeliveryPush.Do(t.Context(), l, api.PushIn{Plans: plans, Exact: true}); !api.HasCode(err, api.CodeBlocked) {
		t.Errorf("error = %v, want a refusal", err)
	}
	l.wantVersions("shop", "n1=1 n2=1 n3=1")
}

func TestModuleThatMissedAReplicaSaysSo(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	plans := l.plans("n1", "n2", "n3")
	plans["n3"] = "sha256:outdated"
	r := l.serve(l.firstPart(reconciletest.Do(l.Mesh, api.DeliveryPush, api.PushIn{Plans: plans}).Nodes[0]), api.ReleaseSucceeded)
	if _, event := l.lastEvent("blog"); !strings.Contains(r.Message, "n3 was left out") || event["result"] != "warning" {
		t.Errorf("message = %q, event = %v, want a warning about n3", r.Message, event)
	}
}

func TestWavesReleaseARotatedLogin(t *testing.T) {
	l := newPushLab(t)
	reconciletest.Do(l.Mesh, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "sql", Node: "n1"})
	l.build("shop", "2")
	l.serve(l.pushWith(api.PushIn{Wave: "1"}, nodeNames...)[0].Release, api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=2 n2=2 n3=2")
}

func TestWavesIgnoreAnEarlierFailureOfAnotherModule(t *testing.T) {
	l := newPushLab(t)
	l.build("wiki", "2")
	l.broken = "n1 wiki=2"
	l.serve(l.pushWith(api.PushIn{Whole: true}, "n1")[0].Release, api.ReleaseFailed)
	l.build("blog", "2")
	l.serve(l.pushWith(api.PushIn{Wave: "1"}, "n1", "n2", "n3")[0].Release, api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=2 n2=2 n3=2")
}

func TestPushLeavesTheNodesOfAPausedRolloutAlone(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	id := reconciletest.Do(l.Mesh, api.RolloutStart, api.RolloutStartIn{Plans: l.plans("n1", "n2", "n3"), Wave: "1"}).ID
	reconciletest.Do(l.Mesh, api.RolloutPause, api.RolloutRef{ID: id})
	l.serveUntil("the push has ended", func() bool {
		return len(reconciletest.Do(l.Mesh, api.ReleaseList, api.ReleaseListIn{Active: true}).Releases) == 0
	})
	plans := reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: []string{"n1", "n2"}}).Nodes
	if plans[0].Rollout != "" || plans[1].Rollout != id {
		t.Errorf("plans = %+v, want only n2 in rollout %s", plans, id)
	}
	if got := l.push("n2"); got.State != api.PushConflict || !strings.Contains(got.Message, "mesh rollout cancel "+id) {
		t.Errorf("push = %+v, want a conflict with the remedy", got)
	}
	l.wantVersions("blog", "n1=2 n2=1 n3=1")

	reconciletest.Do(l.Mesh, api.RolloutCancel, api.RolloutRef{ID: id})
	l.serve(l.push("n2").Release, api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=2 n2=2 n3=1")
}
