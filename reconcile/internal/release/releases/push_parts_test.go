package releases_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// newPushLab is like newDeployedLab, with blog and wiki beside shop.
func newPushLab(t *testing.T) *lab {
	t.Helper()
	l := newLab(t)
	l.perModule = true
	for _, module := range []string{"blog", "wiki"} {
		l.build(module, "1")
		l.assign(module, "n1", "n2", "n3")
	}
	l.pushAll("blog succeeded, db succeeded, shop succeeded, wiki succeeded")
	l.wantBehind()
	l.log = nil
	return l
}

// pushAll pushes every node, and checks the result of each module.
func (l *lab) pushAll(want string) []api.NodePush {
	l.T.Helper()
	pushes := l.pushWith(api.PushIn{}, nodeNames...)
	l.wantParts(l.runUntil(pushes[0].Release, -1), want)
	l.respond()
	return pushes
}

func (l *lab) wantParts(push api.Release, want string) {
	l.T.Helper()
	var got []string
	for _, part := range push.Parts {
		got = append(got, part.Module+" "+part.State)
	}
	if strings.Join(got, ", ") != want {
		l.T.Fatalf("releases = %+v, want %s\nhosts: %v", push.Parts, want, l.log)
	}
}

func (l *lab) unassign(module string, nodes ...string) {
	l.T.Helper()
	for _, node := range nodes {
		reconciletest.Do(l.Mesh, api.AssignmentRemove, api.UnassignIn{Module: module, Node: node})
	}
}

func publish(port int) func(*schema.Manifest) {
	return func(m *schema.Manifest) { m.Resources[0].Ports = []schema.Port{{Container: 80, Host: port}} }
}

func TestPushKeepsAFailureWithItsModule(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	l.build("wiki", "2")
	l.broken = "n2 blog=2"
	pushes := l.pushAll("blog rolled-back, wiki succeeded")
	l.wantVersions("blog", "n1=1 n2=1 n3=1")
	l.wantVersions("wiki", "n1=2 n2=2 n3=2")
	if slices.Contains(l.log, "n3 blog=2") {
		t.Errorf("hosts did %q, want n3 never to get the failed version", l.log)
	}
	for i, want := range []string{api.NodeRolledBack, api.NodeRolledBack, api.PushLeft, api.NodeApplied} {
		l.wantPushState(pushes[i], want)
	}
	var failures []string
	l.check(l.Pool.QueryRow(t.Context(), `
SELECT ARRAY(SELECT subject::text FROM mesh.outbox WHERE type IN ('release.failed', 'release.rolled-back'))`).Scan(&failures))
	if len(failures) != 1 || !strings.Contains(failures[0], "blog") {
		t.Errorf("subjects of failure events = %q, want only blog", failures)
	}

	l.build("shop", "2")
	l.build("blog", "3")
	l.broken = "migrate"
	l.pushAll("blog succeeded, shop failed")
	l.wantVersions("shop", "n1=1 n2=1 n3=1")
	l.wantVersions("blog", "n1=3 n2=3 n3=3")
}

func TestPushHoldsBackTheConsumersOfAFailedProvider(t *testing.T) {
	l := newPushLab(t)
	l.build("db", "2")
	l.build("shop", "2")
	l.broken = "n4 db=2"
	l.pushAll("db rolled-back, shop failed")
	l.wantLog("n4 db=2 fails")

	l.build("db", "3")
	l.pushAll("db succeeded, shop succeeded")
	l.wantLog("n4 db=3, migrate, n1 shop=2, n2 shop=2, n3 shop=2")

	l.unassign("shop", "n1", "n2", "n3")
	l.unassign("db", "n4")
	l.pushAll("db succeeded, shop succeeded")
	l.wantLog("n1 -shop, n2 -shop, n3 -shop, n4 -grant:n1, n4 -grant:n2, n4 -grant:n3, n4 -db")
	l.wantBehind()
}

func TestPushSharesDeclarationsAndKeepsItsScope(t *testing.T) {
	l := newPushLab(t)
	before := l.seen["n1"]
	l.build("blog", "2")
	l.build("wiki", "2")
	l.finish(l.push("n1", "n2").Release, api.ReleaseSucceeded)
	l.wantLog("n1 blog=2, n1 wiki=2, n2 blog=2, n2 wiki=2")
	if got := l.seen["n1"] - before; got != 1 {
		t.Errorf("n1 got %d declarations, want 1", got)
	}
	l.wantBehind("n3")
}

func TestPushSwapsPortsTogether(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2", publish(8001))
	l.build("wiki", "2", publish(8002))
	l.pushAll("blog succeeded, wiki succeeded")

	l.build("blog", "3", publish(8002))
	l.build("wiki", "3", publish(8001))
	l.broken = "n3 wiki=3"
	l.pushAll("blog rolled-back, wiki rolled-back")
	l.wantVersions("blog", "n1=2 n2=2 n3=2")
	l.wantVersions("wiki", "n1=2 n2=2 n3=2")

	l.log = nil
	l.build("wiki", "4", publish(8001))
	l.pushAll("blog succeeded, wiki succeeded")
	l.wantLog("n1 blog=3, n1 wiki=4, n2 blog=3, n2 wiki=4, n3 blog=3, n3 wiki=4")

	l.unassign("blog", "n1", "n2", "n3")
	l.build("wiki", "5", publish(8002))
	l.broken = "n2 wiki=5"
	l.pushAll("blog rolled-back, wiki rolled-back")
	l.wantVersions("blog", "n1=3 n2=3 n3=3")
}

func TestPushWorksWithUnreachableAndCrashedReplicas(t *testing.T) {
	l := newPushLab(t)
	l.powerOff("n1")
	l.build("blog", "2")
	l.pushAll("blog succeeded")
	l.wantLog("n2 blog=2, n3 blog=2")

	l.build("wiki", "2")
	l.wantParts(l.finish(l.push("n1").Release, api.ReleaseSucceeded), "wiki pushed")
	l.powerOff("")
	l.editReport = func(r *schema.Report) { r.Resources = nil }
	l.pushAll("wiki succeeded")
	l.wantVersions("blog", "n1=2 n2=2 n3=2")

	l.editReport = nil
	l.build("blog", "3")
	l.pushAll("blog succeeded")
	l.wantBehind()

	l.powerOff("n4")
	l.unassign("wiki", "n1", "n2", "n3")
	l.assign("wiki", "n4")
	l.pushAll("wiki failed")
	l.wantVersions("wiki", "n1=2 n2=2 n3=2")
}

func TestFailedWaveLeavesEarlierOnesAndStopsLaterOnes(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	l.broken = "n2 blog=2"
	pushes := l.pushWith(api.PushIn{Wave: "1"}, "n1", "n2", "n3")
	l.wantParts(l.finish(pushes[0].Release, api.ReleaseFailed), "blog succeeded, blog rolled-back")
	l.wantLog("n1 blog=2, n2 blog=2 fails")
	for i, want := range []string{api.NodeApplied, api.NodeRolledBack, api.PushLeft} {
		l.wantPushState(pushes[i], want)
	}
}

func TestCancellingOneModuleLeavesTheRestOfThePush(t *testing.T) {
	l := newPushLab(t)
	l.build("blog", "2")
	l.build("wiki", "2")
	push := reconciletest.Do(l.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: l.push(nodeNames...).Release})
	reconciletest.Do(l.Mesh, api.ReleaseCancel, api.ReleaseRef{ID: push.Parts[0].ID})
	l.wantParts(l.finish(push.ID, api.ReleaseFailed), "blog rolled-back, wiki succeeded")

	l.build("wiki", "3")
	id := l.push(nodeNames...).Release
	reconciletest.Do(l.Mesh, api.ReleaseCancel, api.ReleaseRef{ID: id})
	l.wantParts(l.finish(id, api.ReleaseFailed), "wiki rolled-back")
	l.wantVersions("blog", "n1=1 n2=1 n3=1")
	l.wantVersions("wiki", "n1=2 n2=2 n3=2")
}

func TestPlanOfAPushListsEachModulesRelease(t *testing.T) {
	l := newPushLab(t)
	l.build("db", "2", func(m *schema.Manifest) { m.Provides[0].Port++ })
	l.build("shop", "2")
	var got []string
	for _, plan := range reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Behind: true, Modules: true}).Modules {
		if want := reconciletest.Hex40(plan.Module + "2"); plan.Source.Hash != want {
			t.Errorf("commit of %s = %q, want %q", plan.Module, plan.Source.Hash, want)
		}
		for _, step := range plan.Steps {
			got = append(got, step.String())
		}
	}
	want := []string{
		"deploy db on n4", "prepare db on n4", "run shop/migrate on n1", "deploy shop on n1", "deploy shop on n2", "deploy shop on n3",
		"revoke unused grants of db on n4",
	}
	if !slices.Equal(got, want) {
		t.Errorf("steps = %q, want %q", got, want)
	}
}

func TestDeployMovesNoProviderAwayFromARunningConsumer(t *testing.T) {
	l := newDeployedLab(t)
	l.build("db", "2", func(m *schema.Manifest) { m.Provides[0].Port++ })
	l.wantRefused(api.ReleaseIn{Module: "db"}, "the modules that use it would keep the old one")
	l.wantParts(l.finish(l.push(nodeNames...).Release, api.ReleaseSucceeded), "db succeeded, shop succeeded")
	rollback := l.finish(l.start(api.ReleaseIn{Module: "db", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.wantWarning(rollback, "shop uses the old address of db")

	l.finish(l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(true)}), api.ReleaseSucceeded)
	l.build("db", "3", func(m *schema.Manifest) { m.Provides[0].Port += 2 })
	l.finish(l.deploy("db"), api.ReleaseSucceeded)
}

func TestLongPushSurvivesAControllerRestartAtEachStep(t *testing.T) {
	l := newPushLab(t)
	for _, module := range []string{"blog", "db", "shop"} {
		l.build(module, "2")
	}
	l.broken = "n3 blog=2"
	id := l.push(nodeNames...).Release
	for push := (api.Release{}); !push.Done(); {
		l.Stop()
		l.Start()
		push = reconciletest.Do(l.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: id, After: push.Revision})
		l.respond()
	}
	l.wantParts(l.finish(id, api.ReleaseFailed), "blog rolled-back, db succeeded, shop succeeded")
	l.wantVersions("blog", "n1=1 n2=1 n3=1")
	l.wantVersions("shop", "n1=2 n2=2 n3=2")
	if got := len(l.runs()); got != 2 {
		t.Errorf("the migration has run %d times, want once for each of two versions", got)
	}
}

func TestRollbackOverrulesAPushAndOneThatFollowsBeforeItsTurn(t *testing.T) {
	l := newPushLab(t)
	l.build("shop", "2")
	l.holdJobs = true
	first := l.push(nodeNames...).Release
	rollback := l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback})
	l.build("blog", "2")
	l.pushAll("blog succeeded, shop failed")
	l.holdJobs = false
	l.respond()
	l.wantParts(l.finish(first, api.ReleaseFailed), "shop failed")
	l.finish(rollback, api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=1 n2=1 n3=1")
	l.wantBehind()
}
