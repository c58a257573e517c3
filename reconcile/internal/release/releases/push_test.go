package releases_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// wantPushState watches a push by its generation alone, as a client does that knows nothing of releases.
func (l *lab) wantPushState(push api.NodePush, want string) {
	l.T.Helper()
	out := reconciletest.Do(l.Mesh, api.DeliveryWatch, api.DeliveryWatchIn{Generations: map[string]int64{push.Node: push.Generation}})
	if !out.Done || out.Nodes[0].State != want {
		l.T.Errorf("push = %+v, want %s", out, want)
	}
}

func TestPushWaitsForProviderAndMigration(t *testing.T) {
	l := newLab(t)
	push := l.push(nodeNames...)
	l.finish(push.Release, api.ReleaseSucceeded)
	l.wantLog("n4 grant:n1, n4 grant:n2, n4 grant:n3, n4 db=1, migrate, n1 shop=1, n2 shop=1, n3 shop=1")
	l.wantPushState(push, api.NodeApplied)
	l.wantBehind()

	l.build("shop", "2")
	l.broken = "migrate"
	push = l.push(nodeNames...)
	l.finish(push.Release, api.ReleaseFailed)
	l.wantLog("migrate")
	l.wantPushState(push, api.PushLeft)

	l.broken = ""
	reconciletest.Do(l.Mesh, api.RolloutStart, api.RolloutStartIn{Plans: l.plans("n1", "n2", "n3"), Wave: "1", Retry: true, First: []string{"n3"}})
	reconciletest.Until(t, "the rollout has ended", func() bool {
		l.respond()
		return reconciletest.Do(l.Mesh, api.RolloutList, api.None{}).Rollouts[0].State != api.RolloutRunning
	})
	l.wantLog("migrate, n3 shop=2, n1 shop=2, n2 shop=2")

	l.finish(l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.wantLog("n1 shop=1, n2 shop=1, n3 shop=1")
	history := reconciletest.Do(l.Mesh, api.ReleaseList, api.ReleaseListIn{Module: "shop", Limit: 2}).Releases
	if len(history) != 2 || history[0].Kind != api.ReleaseRollback || history[1].Push == 0 || history[1].Version != 5 {
		t.Errorf("history = %+v, want the rollback, and the last wave as v5", history)
	}
}

func TestPushDoesNotRepeatFailedVersion(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	l.broken = "n1 shop=2"
	id := l.runUntil(l.deploy("shop"), 0).ID
	l.build("blog", "1")
	l.assign("blog", "n2")
	push := l.push("n2")
	l.finish(id, api.ReleaseRolledBack)
	l.wantParts(l.finish(push.Release, api.ReleaseFailed), "blog succeeded, shop failed")
	l.wantLog("n2 blog=1, migrate, n1 shop=2 fails")

	for _, move := range [][2]string{{"n1", "n4"}, {"n4", "n1"}} { // n1 gets a new login, which corrects nothing
		l.move(move[0], move[1])
		l.finish(l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale}), api.ReleaseSucceeded)
	}
	l.log = nil
	if held := l.push("n1").Blocked; len(held) != 1 || held[0].Reason != plan.RolledBack {
		t.Fatalf("held back = %+v, want the failed version of shop", held)
	}
	why := reconciletest.Do(l.Mesh, api.ModuleWhy, api.WhyIn{Module: "shop", Node: "n1"})
	if !slices.ContainsFunc(why.Facts, func(f api.Fact) bool {
		return f.Reason == plan.RolledBack && strings.Contains(f.Message, "unhealthy")
	}) {
		t.Errorf("why = %+v, want the cause of the failed release", why)
	}

	l.build("blog", "2")
	l.broken = "n2 blog=2"
	l.finish(l.pushWith(api.PushIn{Whole: true}, "n2")[0].Release, api.ReleaseFailed)
	l.push("n2")
	l.respond()
	l.wantLog("n2 blog=2 fails")
	l.wantRefused(api.ReleaseIn{Module: "blog"}, "failed before")
	l.broken = ""
	l.finish(l.start(api.ReleaseIn{Module: "blog", Retry: true}), api.ReleaseSucceeded)
	l.wantLog("n2 blog=2")
	last, err := delivery.LastPushed(t.Context(), l.Pool, "n2")
	if l.check(err); last.Retries["blog"] != last.Generation {
		t.Errorf("retries = %v, want blog at generation %d", last.Retries, last.Generation)
	}
}

func TestPushToProviderSucceedsAfterFailedMigration(t *testing.T) {
	l := newLab(t)
	l.broken = "migrate"
	failed := l.push(nodeNames...)
	l.finish(failed.Release, api.ReleaseFailed)
	push := l.push("n4")
	l.respond()
	l.wantPushState(push, api.NodeApplied)
	l.wantPushState(failed, api.PushLeft)
}

func TestPlanWarnsAboutLoginsOnUnnamedNodes(t *testing.T) {
	l := newDeployedLab(t)
	reconciletest.Do(l.Mesh, api.SecretRotate, api.SecretRotateIn{Module: "shop", Name: "sql", Node: "n2"})
	reconciletest.Do(l.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n3"})
	for _, plan := range reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: nodeNames}).Nodes {
		if got := fmt.Sprint(plan.Warnings); strings.Contains(got, "login") {
			t.Errorf("warnings for %s in a push to all nodes = %s, want none about logins", plan.Node, got)
		}
	}
	for node, want := range map[string]string{"n2": "also sends to db on n4", "n4": "shop still runs on n3"} {
		plan := reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: []string{node}}).Nodes[0]
		if got := fmt.Sprint(plan.Warnings); !strings.Contains(got, want) {
			t.Errorf("warnings for %s = %s, want %q", node, got, want)
		}
	}
}
