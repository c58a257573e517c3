package appbackup

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestRemovedModuleReturnsToItsVolume(t *testing.T) {
	m := newEmptyMesh(t)
	shop := application("shop", "1", withVolume)
	shop.Requires, shop.Secrets = nil, nil
	m.record(shop)
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n3")
	remove := func() {
		m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop"}), api.OperationSucceeded)
	}
	deploy := api.ReleaseIn{Module: "shop", Place: &api.PlaceIn{Module: "shop"}}

	remove()
	m.release(deploy)
	m.wantLayout("postgres@n2 shop@n3")

	remove()
	do(m, api.NodeCordon, api.NodeCordonIn{Node: "n3"})
	replica := do(m, api.ReleasePreview, deploy).Placed.Reservations[0]
	if want := "its data is on n3"; replica.State != api.ReservationPending || !strings.Contains(replica.Reason, want) {
		t.Errorf("the replica is %s with the reason %q, want pending with %q", replica.State, replica.Reason, want)
	}

	elsewhere := api.PlaceIn{Module: "shop", RelocateStateful: true, Wanted: &api.Wanted{Exclude: []string{"n1", "n2"}}}
	m.release(api.ReleaseIn{Module: "shop", Place: &elsewhere})
	remove()
	m.release(deploy)
	m.wantLayout("postgres@n2 shop@n4")
}
