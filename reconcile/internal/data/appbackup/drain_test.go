package appbackup

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestLongDrainSurvivesAControllerRestartAtEachStep(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1"))
	do(m, api.NodeCordon, api.NodeCordonIn{Node: "n2"}) // which has the database
	m.release(api.ReleaseIn{Module: "shop", Place: &api.PlaceIn{Module: "shop"}})
	from := do(m, api.ResourceRunning, api.Target{Module: "shop"}).Nodes[0].Node
	in := api.NodeDrainIn{Node: from, Modules: []string{"shop"}}
	op := do(m, api.OperationDrain, in)
	if joined := do(m, api.OperationDrain, in); joined.ID != op.ID {
		t.Errorf("a repeated request got operation %d, want %d", joined.ID, op.ID)
	}
	m.until("the drain has ended", func() bool {
		m.restartController()
		return m.showOperation(op.ID).Done()
	})
	op = m.finishOperation(op, api.OperationSucceeded)
	if to := op.Drain.Modules[0].To; len(op.Releases) != 1 || m.hosts[from].runs("shop") || !m.hosts[to].runs("shop") {
		t.Errorf("releases = %v, and the hosts did %q; want one release that moves shop to %s", op.Releases, m.log, to)
	}
}

func TestUncordonOverrulesADrain(t *testing.T) {
	m := newRemovableMesh(t)
	m.setFault("n1", frozen)
	op := do(m, api.OperationDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"shop"}})
	m.until("the drain waits for n1", func() bool { return m.showOperation(op.ID).Push != nil })
	do(m, api.NodeUncordon, api.NodeRef{Node: "n1"})
	m.finishOperation(op, api.OperationOverruled)
}

func TestLongDrainOfABusyControllerEndsOnlyOnceTheModuleIsGone(t *testing.T) {
	m := newRemovableMesh(t)
	m.slowToCompose = true
	m.finishOperation(do(m, api.OperationDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"shop"}}), api.OperationSucceeded)
	if m.hosts["n1"].runs("shop") {
		t.Error("shop still runs on the drained node")
	}
}
