package capacity_test

import (
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

func withMount(mount schema.Mount) func(*schema.Manifest) {
	return func(m *schema.Manifest) { m.Resources[0].Mounts = []schema.Mount{mount} }
}

func TestStatefulModuleMovesOnlyWithTheFlag(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.recordBuild("volume", withMount(schema.Mount{Volume: "data", Target: "/data"}))
	m.recordBuild("path", withMount(schema.Mount{Source: "/srv", Target: "/data"}))
	m.recordBuild("image", nil)
	m.recordBuild("cache", withMount(schema.Mount{Volume: "data", Target: "/data", Disposable: true}))
	m.recordBuild("reader", withMount(schema.Mount{Source: "/srv", Target: "/data", ReadOnly: true}))
	m.setInventory("n1", schema.InventoryVolumes, []schema.Volume{
		{Module: "image", Name: "v", Resource: "image/run", InUse: true}, {Module: "cache", Name: "data", InUse: true},
	})
	m.sendReports()
	modules := []string{"volume", "path", "image", "cache", "reader"}
	nodes := func() (all []string) {
		for _, module := range modules {
			all = append(all, m.assignedNodes(module)...)
		}
		return all
	}
	for _, module := range modules {
		mustCall(m, api.PlacementPut, api.PlaceIn{Module: module})
	}
	m.addNode("n2", 0, nil)

	expectEqual(t, "drained without the flag", mustCall(m, api.NodeDrainPreview, api.NodeDrainIn{Node: "n1"}).Off(), []string{"cache", "reader"})
	expectAPIError(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: modules}, api.CodeConflict)
	expectAPIError(m, api.NodeForget, api.NodeRef{Node: "n1"}, api.CodeConflict, "is stateful")
	move := api.PlaceIn{Module: "volume", Wanted: &api.Wanted{Exclude: []string{"n1"}}}
	expectAPIError(m, api.PlacementPut, move, api.CodeConflict, "is stateful", "volume data")
	m.exec(`DELETE FROM mesh.assignments WHERE module = 'path'`) // simulate a rollback, which removes the assignment
	m.advanceClockWithHeartbeats(8*time.Minute, "n1")
	expectEqual(t, "while n1 is unreachable", nodes(), []string{"n1", "n1", "n1", "n2", "n2"})

	m.sendReports()
	move.RelocateStateful = true
	mustCall(m, api.PlacementPut, move)
	mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"image", "path"}, RelocateStateful: true})
	expectEqual(t, "with the flag", nodes(), slices.Repeat([]string{"n2"}, 5))
}

func TestStatefulModuleIsNotPreempted(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.recordBuild("wiki", withMount(schema.Mount{Volume: "data", Target: "/data"}))
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "wiki", Wanted: &api.Wanted{Spot: true, Resources: placement.Amounts{CPU: 6000}}})
	urgent := coresRequest(6)
	urgent.Wanted.Priority = 9
	expectEqual(t, "urgent reservation", m.reserve(urgent).State, api.ReservationPending)
	expectEqual(t, "wiki", m.assignedNodes("wiki"), []string{"n1"})
}

func TestStatefulProviderDoesNotFollowItsConsumer(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.recordBuild("db", func(d *schema.Manifest) {
		withMount(schema.Mount{Volume: "data", Target: "/data"})(d)
		d.Provides = []schema.Provision{{Name: "sql", Scope: "mesh"}}
	})
	m.recordBuild("web", func(d *schema.Manifest) { d.Requires = []schema.Requirement{{Name: "sql"}} })
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web"})
	m.addNode("n2", 0, nil)
	mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"web"}})
	expectEqual(t, "web and db", append(m.assignedNodes("web"), m.assignedNodes("db")...), []string{"n2", "n1"})
	expectAPIError(m, api.NodeForget, api.NodeRef{Node: "n1"}, api.CodeConflict, "db is stateful")
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(0)})
	expectEqual(t, "db without consumers", m.assignedNodes("db"), nil)
}
