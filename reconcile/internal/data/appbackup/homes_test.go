package appbackup

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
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

func TestDeployDoesNotLeaveTheDataOfAnUnassignedModule(t *testing.T) {
	for name, takeOff := range map[string]func(*mesh){
		"drain": func(m *mesh) { do(m, api.NodeDrain, api.NodeDrainIn{Node: "n3", Modules: []string{"shop"}}) },
		"unassign": func(m *mesh) {
			do(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n3"})
			do(m, api.NodeCordon, api.NodeCordonIn{Node: "n3"})
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newEmptyMesh(t)
			shop := application("shop", "1", withVolume)
			shop.Requires, shop.Secrets = nil, nil
			m.record(shop)
			m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n3")
			deploy := func() api.ReleaseIn {
				place, err := api.CompletePlacement(t.Context(), m, "shop", nil)
				if err != nil {
					t.Fatal(err)
				}
				return api.ReleaseIn{Module: "shop", Place: place}
			}

			takeOff(m)
			replica := do(m, api.ReleasePreview, deploy()).Placed.Reservations[0]
			if want := "its data is on n3"; replica.State != api.ReservationPending || !strings.Contains(replica.Reason, want) {
				t.Errorf("the replica is %s with the reason %q, want pending with %q", replica.State, replica.Reason, want)
			}

			do(m, api.NodeUncordon, api.NodeRef{Node: "n3"})
			m.release(deploy())
			m.wantLayout("postgres@n2 shop@n3")
		})
	}
}

func TestUnassignedModuleReturnsToItsDirectory(t *testing.T) {
	m := newEmptyMesh(t)
	shop := application("shop", "1")
	shop.Requires, shop.Secrets = nil, nil
	shop.Resources[0].Mounts = []schema.Mount{{Source: "/srv/shop", Target: "/data"}}
	m.record(shop)
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n3")
	do(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n3"})
	do(m, api.NodeCordon, api.NodeCordonIn{Node: "n3"})

	replica := do(m, api.ReleasePreview, api.ReleaseIn{Module: "shop", Place: &api.PlaceIn{Module: "shop"}}).Placed.Reservations[0]
	if want := "its data is on n3"; !strings.Contains(replica.Reason, want) {
		t.Errorf("the replica is %s with the reason %q, want %q", replica.State, replica.Reason, want)
	}
}

func TestNodeThatNeverRanAModuleIsNotItsHome(t *testing.T) {
	m := newEmptyMesh(t)
	shop := application("shop", "1", withVolume)
	shop.Requires, shop.Secrets = nil, nil
	m.record(shop)
	do(m, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n3"})
	do(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n3"})

	elsewhere := api.PlaceIn{Module: "shop", Wanted: &api.Wanted{Exclude: []string{"n1", "n2", "n3"}}}
	m.release(api.ReleaseIn{Module: "shop", Place: &elsewhere})
	m.wantLayout("postgres@n2 shop@n4")
}
