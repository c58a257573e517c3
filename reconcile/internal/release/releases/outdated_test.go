package releases_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// setOutdated makes exactly these nodes report no protocol.
func (l *lab) setOutdated(nodes ...string) {
	l.T.Helper()
	l.outdated = nodes
	for _, node := range nodeNames {
		var last schema.Report
		l.check(l.Pool.QueryRow(l.T.Context(), `SELECT body #- '{inventory,protocol}' FROM mesh.reports WHERE node = $1`, node).Scan(&last))
		l.report(node, last)
	}
}

func TestOutdatedHostTakesItsUpgradeAStopAndARollback(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.setOutdated(nodeNames...)
	for _, plan := range reconciletest.Do(l.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: nodeNames}).Nodes {
		if len(plan.Blocked)+len(plan.Changes) > 0 {
			t.Errorf("plan of %s = %+v, want no change and nothing held back", plan.Node, plan)
		}
	}

	l.log = nil
	l.build("shop", "3")
	l.build("db", "2")
	l.wantRefused(api.ReleaseIn{Module: "shop"}, "mesh-host on n1 is from an earlier release")
	l.wantBehind()
	l.build("host", "1")
	l.assign("host", "n1", "n4")
	l.finish(l.deploy("host"), api.ReleaseSucceeded)
	l.wantLog("n1 host=1, n4 host=1")

	l.finish(l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(true)}), api.ReleaseSucceeded)
	l.wantVersions("shop", "")
	l.finish(l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: new(false)}), api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=2 n2=2 n3=2")
	l.finish(l.start(api.ReleaseIn{Module: "shop", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.wantVersions("shop", "n1=1 n2=1 n3=1")
	l.wantVersions("db", "n4=1")

	l.setOutdated()
	l.finish(l.deploy("db"), api.ReleaseSucceeded)
	l.wantVersions("db", "n4=2")
}

func TestOutdatedHostTakesTheRollbackOfItsNode(t *testing.T) {
	l := newDeployedLab(t)
	l.build("shop", "2")
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.setOutdated("n1")
	in := api.RollbackIn{Node: "n1"}
	in.Hash = reconciletest.Do(l.Mesh, api.DeliveryRollbackPlan, in).Plan.Hash
	reconciletest.Do(l.Mesh, api.DeliveryRollback, in)
	l.respond()
	l.wantVersions("shop", "n1=1 n2=2 n3=2")
}

func TestOutdatedHostThatIsOffFindsItsUpgrade(t *testing.T) {
	l := newDeployedLab(t)
	l.setOutdated(nodeNames...)
	l.powerOff("n2")
	l.build("shop", "2")
	l.build("host", "1")
	l.assign("host", "n1", "n2")
	l.finish(l.deploy("host"), api.ReleaseSucceeded)
	l.powerOff("")
	l.respond()
	l.wantLog("n1 host=1, n2 host=1")
}

func TestModuleDeploysWithoutItsReplicaOnAnOutdatedHostThatIsOff(t *testing.T) {
	l := newDeployedLab(t)
	l.setOutdated("n2")
	l.powerOff("n2")
	l.build("shop", "2")
	l.wantRefused(api.ReleaseIn{Module: "shop"}, "wait for its return, or remove its replica")
	reconciletest.Do(l.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n2"})
	l.finish(l.deploy("shop"), api.ReleaseSucceeded)
	l.powerOff("")
	l.respond()
	l.wantVersions("shop", "n1=2 n3=2")
}
