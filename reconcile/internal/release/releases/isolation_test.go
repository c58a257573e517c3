package releases_test

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// startAndLeaveUnanswered pushes a version of a module to a node, whose host does not respond yet.
func (l *lab) startAndLeaveUnanswered(module, version, node string) int64 {
	l.T.Helper()
	l.build(module, version)
	l.assign(module, node)
	return l.runUntil(l.deploy(module), 0).ID
}

func TestPlanIgnoresAnotherModulesUnconfirmedPush(t *testing.T) {
	l := newDeployedLab(t)
	l.startAndLeaveUnanswered("blog", "1", "n4")
	l.startAndLeaveUnanswered("wiki", "1", "n1")
	if steps := reconciletest.Do(l.Mesh, api.ReleasePreview, api.ReleaseIn{Module: "shop"}).Steps; len(steps) > 0 {
		t.Errorf("steps of an unchanged module = %+v, want none", steps)
	}
	l.build("shop", "2")
	for _, step := range reconciletest.Do(l.Mesh, api.ReleasePreview, api.ReleaseIn{Module: "shop"}).Steps {
		if step.Kind == api.StepProvider {
			t.Errorf("the plan prepares an unchanged provider: %+v", step)
		}
	}
}

func TestModuleIsCurrentWhileAnotherAwaitsItsHealthCheck(t *testing.T) {
	l := newDeployedLab(t)
	l.startAndLeaveUnanswered("slow", "1", "n1")
	l.startAndLeaveUnanswered("blog", "1", "n1")
	last, err := delivery.ReadPushed(t.Context(), l.Pool, "n1")
	l.check(err)
	l.report("n1", schema.Report{Seen: last.Generation, Applied: last.Report.Applied, Inventory: map[string]json.RawMessage{
		schema.InventoryModules:  []byte(`{"blog": {"outcome": "applied", "ready": true}, "slow": {}}`),
		schema.InventoryReleases: []byte(`{"blog": "` + last.Manifest("blog") + `"}`),
	}})
	wantOutcome := func(when, module, want string) {
		t.Helper()
		node := reconciletest.Do(l.Mesh, api.NodeShow, api.NodeRef{Node: "n1"}).Node
		if got := node.On(module).Outcome; got != want {
			t.Errorf("%s: pending outcome of %s = %q, want %q", when, module, got, want)
		}
	}
	wantOutcome("after its report", "blog", "")
	wantOutcome("before its report", "slow", api.NodePushed)
	l.startAndLeaveUnanswered("wiki", "1", "n1")
	wantOutcome("after another module's push", "blog", "")
	l.startAndLeaveUnanswered("blog", "2", "n1")
	wantOutcome("after its own push", "blog", api.NodePushed)
}
