package capacity_test

import (
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

func mounts(mount schema.Mount) func(*schema.Manifest) {
	return func(m *schema.Manifest) { m.Resources[0].Mounts = []schema.Mount{mount} }
}

func TestStatefulModuleMovesOnlyWithTheFlag(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.machine("n1", 0, nil)
	m.built("volume", mounts(schema.Mount{Volume: "data", Target: "/data"}))
	m.built("path", mounts(schema.Mount{Source: "/srv", Target: "/data"}))
	m.built("image", nil)
	m.built("cache", mounts(schema.Mount{Volume: "data", Target: "/data", Disposable: true}))
	m.built("reader", mounts(schema.Mount{Source: "/srv", Target: "/data", ReadOnly: true}))
	m.has("n1", schema.InventoryVolumes, []schema.Volume{{Module: "image", Name: "v", Resource: "image/run", InUse: true}, {Module: "cache", Name: "data", InUse: true}})
	m.report()
	modules := []string{"volume", "path", "image", "cache", "reader"}
	nodes := func() (all []string) {
		for _, module := range modules {
			all = append(all, m.assigned(module)...)
		}
		return all
	}
	for _, module := range modules {
		do(m, api.PlacementPut, api.PlaceIn{Module: module})
	}
	m.machine("n2", 0, nil)

	expect(t, "drained without the flag", do(m, api.NodeDrainPlan, api.NodeRef{Node: "n1"}).Off(), []string{"cache", "reader"})
	refused(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: modules}, api.CodeConflict)
	refused(m, api.NodeForget, api.NodeRef{Node: "n1"}, api.CodeConflict, "is stateful")
	move := api.PlaceIn{Module: "volume", Wanted: &api.Wanted{Exclude: []string{"n1"}}}
	refused(m, api.PlacementPut, move, api.CodeConflict, "is stateful", "volume data")
	m.exec(`DELETE FROM mesh.assignments WHERE module = 'path'`) // as a rollback does
	m.pass(8*time.Minute, "n1")
	expect(t, "while n1 is unreachable", nodes(), []string{"n1", "n1", "n1", "n2", "n2"})

	m.report()
	move.RelocateStateful = true
	do(m, api.PlacementPut, move)
	do(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"image", "path"}, RelocateStateful: true})
	expect(t, "with the flag", nodes(), slices.Repeat([]string{"n2"}, 5))
}

func TestStatefulModuleIsNotPreempted(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.machine("n1", 0, nil)
	m.built("wiki", mounts(schema.Mount{Volume: "data", Target: "/data"}))
	do(m, api.PlacementPut, api.PlaceIn{Module: "wiki", Wanted: &api.Wanted{Spot: true, Resources: placement.Amounts{CPU: 6000}}})
	urgent := cores(6)
	urgent.Wanted.Priority = 9
	expect(t, "urgent reservation", m.reserve(urgent).State, api.ReservationPending)
	expect(t, "wiki", m.assigned("wiki"), []string{"n1"})
}

func TestStatefulProviderDoesNotFollowItsConsumer(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.machine("n1", 0, nil)
	m.built("db", func(d *schema.Manifest) {
		mounts(schema.Mount{Volume: "data", Target: "/data"})(d)
		d.Provides = []schema.Provision{{Name: "sql", Scope: "mesh"}}
	})
	m.built("web", func(d *schema.Manifest) { d.Requires = []schema.Requirement{{Name: "sql"}} })
	do(m, api.PlacementPut, api.PlaceIn{Module: "web"})
	m.machine("n2", 0, nil)
	do(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"web"}})
	expect(t, "web and db", append(m.assigned("web"), m.assigned("db")...), []string{"n2", "n1"})
	refused(m, api.NodeForget, api.NodeRef{Node: "n1"}, api.CodeConflict, "db is stateful")
	do(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(0)})
	expect(t, "db without consumers", m.assigned("db"), nil)
}
