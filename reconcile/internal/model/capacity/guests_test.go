package capacity_test

import (
	_ "embed"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/schema"
)

//go:embed migrations/0471_guest_reservations.sql
var guestMigration string

func TestDiskOfAVMIsReservedButExcludesNoNode(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.setInventory("n1", schema.InventoryCapacity, schema.Capacity{CPU: 8000, Memory: 16 * gib, Disk: 10 * gib})
	m.sendReports()
	for _, module := range []string{"first", "second"} {
		m.recordBuild(module, func(manifest *schema.Manifest) {
			manifest.Resources = []schema.Resource{vm.Container(module, schema.Resource{ID: "guest", Disk: 20 * gib, Emulate: true}, schema.DiskImage{})}
		})
	}
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "first", Tenant: "acme"})

	// An earlier version has booked no disk, and the quota is too small for it.
	mustCall(m, api.QuotaSet, api.Quota{Tenant: "acme", Limits: map[string]int64{"disk": gib}})
	m.exec(`UPDATE mesh.reservations SET demand = demand - 'disk'; UPDATE mesh.allocations SET disk = 0;
ALTER TABLE mesh.reservations DROP COLUMN workload;` + guestMigration)
	m.advanceClockWithHeartbeats(11 * time.Minute)
	placed := mustCall(m, api.PlacementPut, api.PlaceIn{Module: "first", Tenant: "acme", Wanted: &api.Wanted{Priority: 1}})
	expectEqual(t, "reserved disk", placed.Reservations[0].Allocations[0].Resources.Disk, 20*gib)
	if used := mustCall(m, api.CapacityUsage, api.UsageIn{Tenant: "acme"}).Used; used["disk"] <= 0 {
		t.Errorf("usage = %v, want a disk", used)
	}
	expectAPIError(m, api.PlacementPut, api.PlaceIn{Module: "second", Tenant: "acme"}, api.CodeConflict, "disk")
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "second"})
	expectEqual(t, "nodes of a second VM", m.assignedNodes("second"), []string{"n1"})
}

func TestWorkloadPrefersTheNodeWithItsImage(t *testing.T) {
	t.Parallel()
	m := newMesh(t, func(s *setup) { s.capacity.TopN, s.capacity.Placer = 1, capacity.PlacerPoolLease }) // which reads the stored reservation
	for _, node := range []string{"n1", "n2"} {
		m.addNode(node, 0, func(*schema.Report) { m.setInventory(node, schema.InventoryImages, []string{"on-" + node}) })
	}
	for _, node := range []string{"n1", "n2"} {
		var r api.Reservation
		m.inTx(func(tx pgx.Tx) (err error) {
			workload := capacity.Workload{Module: "ci", Images: []string{"on-" + node}}
			r, err = m.Context().Capacity.(*capacity.Capacity).ReserveWorkload(t.Context(), tx, workload, coresRequest(1).Wanted, "anna")
			return err
		})
		m.Settle()
		expectEqual(t, "nodes", reservedNodes(m.getReservation(r.ID)), []string{node})
	}
}
