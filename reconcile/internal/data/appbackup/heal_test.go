package appbackup

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// newHealingMesh returns a mesh in which shop runs on n1 with the heal policy, and may move to n3 or n4.
func newHealingMesh(t *testing.T) *mesh {
	m := newEmptyMesh(t)
	m.record(application("shop", "1"))
	m.release(api.ReleaseIn{Module: "shop", Place: &api.PlaceIn{Module: "shop", Heal: new(true), Wanted: &api.Wanted{Exclude: nodeNames[1:]}}})
	do(m, api.PlacementPut, api.PlaceIn{Module: "shop", Wanted: &api.Wanted{Exclude: []string{"n2"}}})
	m.log = nil
	return m
}

func TestFailedReplacementIsTriedOnAnotherNode(t *testing.T) {
	m := newHealingMesh(t)
	m.broken = "start shop"
	m.loseNode("n1")
	m.until("a replacement runs", func() bool { return m.hosts["n3"].runs("shop") || m.hosts["n4"].runs("shop") })
	if !slices.Contains(m.log, "n3 start shop") || !slices.Contains(m.log, "n4 start shop") {
		t.Errorf("the hosts did %q, want a start on n3 and one on n4", m.log)
	}
	m.settle()
	m.setFault("n1", "")
	m.until("the lost node has removed its copy", func() bool { return !m.hosts["n1"].runs("shop") })
}

func TestReplacementTriesEachNodeOnce(t *testing.T) {
	m := newHealingMesh(t)
	for _, node := range []string{"n3", "n4"} {
		do(m, api.NodeSuspend, api.NodeSuspendIn{Node: node, Suspended: true})
	}
	replica := func() api.Reservation {
		return do(m, api.ReservationList, api.ReservationListIn{Module: "shop"}).Reservations[0]
	}
	m.loseNode("n1")
	m.until("no node is left", func() bool { return strings.Contains(replica().Reason, "could not start the replacement") })
	m.skip(api.UnreachableAfter)
	if releases := do(m, api.ReleaseList, api.ReleaseListIn{Module: "shop"}).Releases; len(releases) != 3 {
		t.Errorf("releases = %+v, want the deploy and two replacements", releases)
	}
	m.setFault("n1", "")
	m.until("the replica is back on its node", func() bool { return replica().Allocations[0].Node == "n1" })
	m.settle()
	if !m.hosts["n1"].runs("shop") {
		t.Error("n1 does not run shop")
	}
}
