package capacity_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/tenancy"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

func TestReplicasMoveOffUnreachableAndDrainedNodes(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for _, node := range []string{"n1", "n2", "n3"} {
		m.addNode(node, 0, nil)
	}
	m.recordBuild("web", nil)
	m.recordBuild("store", func(document *schema.Manifest) {
		document.Resources = append(document.Resources, schema.Resource{ID: "data", Type: schema.TypeDirectory, Path: "/srv/store"})
	})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(2)})
	free := func() string {
		for _, node := range []string{"n1", "n2", "n3"} {
			if !slices.Contains(m.assignedNodes("web"), node) {
				return node
			}
		}
		return ""
	}
	lost, spare := m.assignedNodes("web")[0], free()
	m.advanceClockWithHeartbeats(6*time.Minute, lost)
	expectEqual(t, "on the unreachable node within the grace period", slices.Contains(m.assignedNodes("web"), lost), true)
	m.advanceClockWithHeartbeats(2*time.Minute, lost)
	expectEqual(t, "on the unreachable node after the grace period", slices.Contains(m.assignedNodes("web"), lost), false)
	expectEqual(t, "on the spare node", slices.Contains(m.assignedNodes("web"), spare), true)

	other := m.assignedNodes("web")[0]
	plan := mustCall(m, api.NodeDrainPreview, api.NodeDrainIn{Node: other})
	expectEqual(t, "drain plan while a node is unreachable", plan.Modules[0].Waits,
		"no node fits (3 nodes): 1 × cordoned: silent, 1 × excluded: already has the module, 1 × excluded: the module is leaving this node")
	m.sendReports(lost)
	plan = mustCall(m, api.NodeDrainPreview, api.NodeDrainIn{Node: other})
	expectEqual(t, "planned destination", plan.Modules[0].To, lost)
	mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: other, Modules: []string{"web"}})
	m.Settle()
	expectEqual(t, "on the drained node", slices.Contains(m.assignedNodes("web"), other), false)
	expectEqual(t, "replicas", len(m.assignedNodes("web")), 2)
	mustCall(m, api.NodeUncordon, api.NodeRef{Node: other})
	m.Settle()
	expectEqual(t, "replicas after uncordon", len(m.assignedNodes("web")), 2)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(3)})
	expectEqual(t, "nodes with three replicas", m.assignedNodes("web"), []string{"n1", "n2", "n3"})
	m.advanceClockWithHeartbeats(10*time.Minute, "n2")
	expectEqual(t, "nodes when no other node fits", m.assignedNodes("web"), []string{"n1", "n2", "n3"})
	silent := mustCall(m, api.ReservationList, api.ReservationListIn{Node: "n2"}).Reservations[0]
	expectEqual(t, "reason", silent.Reason, "n2 is silent, and no node fits (3 nodes): 2 × excluded: already has the module, 1 × cordoned: silent")
	m.sendReports("n2")
	m.advanceClockWithHeartbeats(time.Minute)
	expectEqual(t, "reason after the node recovers", m.getReservation(silent.ID).Reason, "")

	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(0)})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "store", Replicas: new(1)})
	data := m.assignedNodes("store")
	m.advanceClockWithHeartbeats(20*time.Minute, data...)
	expectEqual(t, "node of the stateful module", m.assignedNodes("store"), data)
	delete(m.machines, data[0])
	m.exec(`DELETE FROM mesh.nodes WHERE name = $1`, data[0])
	m.advanceClockWithHeartbeats(2 * time.Minute)
	expectEqual(t, "stateful replicas after the node is removed", len(m.assignedNodes("store")), 1)
}

func TestUncordonPlacesTheReplicasThatWereWaiting(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.addNode("n2", 0, nil)
	m.recordBuild("web", nil)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(2)})
	mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: "n2", Modules: []string{"web"}})
	m.Settle()
	expectEqual(t, "placed modules", mustCall(m, api.NodeUncordon, api.NodeRef{Node: "n2"}).Placed, []string{"web"})
	expectEqual(t, "nodes right after the uncordon", m.assignedNodes("web"), []string{"n1", "n2"})
	mustCall(m, api.NodeCordon, api.NodeCordonIn{Node: "n2"})
	expectEqual(t, "placed modules while none waits", len(mustCall(m, api.NodeUncordon, api.NodeRef{Node: "n2"}).Placed), 0)
}

// If all nodes go silent, the likely cause is an outage of the broker or the database, so no module should be
// moved.
func TestMeshWideOutageMovesNothing(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for _, node := range []string{"n1", "n2", "n3"} {
		m.addNode(node, 0, nil)
	}
	m.recordBuild("web", nil)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1)})
	before := m.assignedNodes("web")
	m.advanceClockWithHeartbeats(20*time.Minute, "n1", "n2", "n3")
	for _, node := range []string{"n1", "n2", "n3"} {
		if !slices.Contains(before, node) {
			m.sendReports(node) // the nodes that do not run the module reconnect first
		}
	}
	m.advanceClockWithHeartbeats(2*time.Minute, before...)
	expectEqual(t, "nodes", m.assignedNodes("web"), before)
	m.advanceClockWithHeartbeats(5*time.Minute, before...)
	expectEqual(t, "still on the node that stays unreachable", slices.Equal(m.assignedNodes("web"), before), false)
}

// When a drain moves a module to another node, the dependency that Mesh assigned for it must move too.
func TestDrainMovesDependencies(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.addNode("n2", 0, nil)
	m.recordBuild("db", func(document *schema.Manifest) { document.Provides = []schema.Provision{{Name: "sql", Scope: "node"}} })
	m.recordBuild("web", func(document *schema.Manifest) { document.Requires = []schema.Requirement{{Name: "sql"}} })
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web"})
	original := m.assignedNodes("web")
	expectEqual(t, "node of the dependency", m.assignedNodes("db"), original)
	done := mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: original[0], Modules: mustCall(m, api.NodeDrainPreview, api.NodeDrainIn{Node: original[0]}).Off()})
	expectEqual(t, "node of the dependency after the drain", m.assignedNodes("db"), m.assignedNodes("web"))
	if nodes := m.assignedNodes("web"); len(nodes) != 1 || nodes[0] == original[0] {
		t.Errorf("nodes after the drain = %v, want the other node; drain result: %+v", nodes, done)
	}
}

// An operator assigns a module to the node where the scheduler already placed it. The manual assignment
// replaces the scheduler's, so draining the node must no longer move the module.
func TestManualAssignmentEndsReservation(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.addNode("n2", 0, nil)
	m.recordBuild("web", nil)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web"})
	original := m.assignedNodes("web")[0]
	m.inTx(func(tx pgx.Tx) error {
		_, err := inventory.ChangeAssignments(t.Context(), m.Context(), tx, []api.Assignment{{Module: "web", Node: original, Origin: inventory.OriginHand}}, nil)
		return err
	})
	m.Settle()
	expectEqual(t, "reservations", len(mustCall(m, api.ReservationList, api.ReservationListIn{}).Reservations), 0)
	mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: original, Modules: []string{"web"}})
	m.Settle()
	expectEqual(t, "assignments after the drain", len(m.assignedNodes("web")), 0)
}

func TestMovedReplicaKeepsSettingsAndPin(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for _, node := range []string{"n1", "n2", "n3"} {
		m.addNode(node, 0, nil)
	}
	setting := func(document *schema.Manifest) {
		document.Settings = map[string]schema.Setting{"text": {Type: "string"}}
	}
	m.recordBuild("web", setting)
	var old string
	if err := m.Store.QueryRow(t.Context(), `SELECT digest FROM mesh.manifests`).Scan(&old); err != nil {
		t.Fatal(err)
	}
	m.recordBuild("web", setting)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1), Settings: map[string]string{"text": "a"}})
	original := m.assignedNodes("web")[0]
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: original, At: old, Settings: map[string]string{"text": "b"}})
	plan := mustCall(m, api.NodeDrainPreview, api.NodeDrainIn{Node: original})
	done := mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: original, Modules: plan.Off()})
	expectEqual(t, "destination compared with the plan", done.Modules[0].To, plan.Modules[0].To)
	expectEqual(t, "nodes right after the drain", m.assignedNodes("web"), []string{done.Modules[0].To})
	expectSetting := func(text string) {
		t.Helper()
		for _, a := range mustCall(m, api.AssignmentList, api.None{}).Assignments {
			expectEqual(t, "pin, setting and origin", a.At+a.Settings["text"]+a.Origin, old+text+"placer")
		}
	}
	expectSetting("b")
	mustCall(m, api.NodeLabel, api.NodeLabelIn{Node: "n3", Labels: map[string]string{"zone": "c"}})
	mustCall(m, api.NodeUncordon, api.NodeRef{Node: original})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Wanted: &api.Wanted{Where: map[string]string{"zone": "c"}}})
	expectEqual(t, "node after adding a label selector", m.assignedNodes("web"), []string{"n3"})
	expectSetting("b")
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Settings: map[string]string{"text": "a"}})
	expectSetting("a")
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Wanted: &api.Wanted{}})
	delete(m.machines, "n3")
	m.inTx(func(tx pgx.Tx) error { // simulate api.NodeForget
		_, err := m.Context().Capacity.Leave(t.Context(), tx, "n3", nil)
		return err
	})
	m.exec(`DELETE FROM mesh.nodes WHERE name = 'n3'`)
	expectEqual(t, "replicas after the node is removed", len(m.assignedNodes("web")), 1)
	expectSetting("a")
}

func TestUnschedulableReplicaChangeIsRejected(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 2, nil)
	m.recordBuild("web", nil)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web"})
	mustCall(m, api.QuotaSet, api.Quota{Limits: map[string]int64{"gpu": 1}})
	want := func(gpus int) api.PlaceIn {
		return api.PlaceIn{Module: "web", Wanted: &api.Wanted{Devices: []placement.DeviceRequest{{Class: "gpu", Count: gpus}}}}
	}
	expectAPIError(m, api.PlacementPut, want(2), api.CodeConflict, "the quota of the mesh itself is 1 gpu")
	mustCall(m, api.QuotaSet, api.Quota{})
	expectAPIError(m, api.PlacementPut, want(3), api.CodeConflict,
		"web would no longer fit on its node or any other: no node fits (1 node): 1 × capacity: only 2 gpu")
	expectEqual(t, "nodes after the rejected change", m.assignedNodes("web"), []string{"n1"})
	mustCall(m, api.NodeCordon, api.NodeCordonIn{Node: "n1"})
	out := mustCall(m, api.PlacementPut, want(2))
	expectEqual(t, "node after an update while cordoned", reservedNodes(out.Reservations...), []string{"n1"})
}

// A manual assignment survives the start and end of a reservation for the same module.
func TestLongReservationEndKeepsManualAssignment(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.recordBuild("night", nil)
	m.reserve(api.ReservationIn{Module: "night", Wanted: api.Wanted{From: m.Now().Add(time.Hour), To: m.Now().Add(2 * time.Hour)}})
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "night", Node: "n1"})
	m.advanceClockWithHeartbeats(3 * time.Hour)
	expectEqual(t, "nodes after the reservation ends", m.assignedNodes("night"), []string{"n1"})
}

func TestDeviceBookingUpdatesDeclaration(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 1, nil)
	composed := func() int {
		n := m.queryInt(`SELECT count(*) FROM mesh.work WHERE kind = 'node.compose' AND key = 'n1'`)
		m.exec(`DELETE FROM mesh.work WHERE kind = 'node.compose'`)
		return n
	}
	composed()
	r := m.reserve(gpuRequest(1))
	expectEqual(t, "compose requests after booking", composed(), 1)
	var section schema.DeviceSection
	m.inTx(func(tx pgx.Tx) (err error) {
		section, err = m.Context().Devices.Booked(t.Context(), tx, "n1")
		return err
	})
	want := fmt.Sprintf(`{"allocationId":"%s","devices":[{"class":"gpu","path":"/dev/dri/renderD128"}]}`, r.Allocations[0].ID)
	expectEqual(t, "device assignment", string(section.Assignments[0]), want)
	mustCall(m, api.ReservationRelease, api.ReservationRef{ID: r.ID})
	expectEqual(t, "compose requests after release", composed(), 1)
}

func TestTenantDeletionEndsReservations(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.addNode("n2", 0, nil)
	mustCall(m, api.PoolPut, api.Pool{Name: "theirs", Tenant: "acme"})
	in := coresRequest(0)
	in.Wanted.Tenant, in.Wanted.Resources.Memory = "acme", 1
	for range 250 {
		m.reserve(in)
	}
	in.Wanted.Resources.CPU = 100_000
	expectEqual(t, "state of an oversized reservation", m.reserve(in).State, api.ReservationPending)
	err := m.Context().Transact(t.Context(), func(tx pgx.Tx) error {
		return tenancy.Delete(t.Context(), &extension.MethodContext{Context: m.Context(), Tx: tx}, "acme")
	})
	if err != nil {
		t.Fatal(err)
	}
	m.Advance(10 * time.Minute)
	expectEqual(t, "remaining reservations and allocations",
		m.queryInt(`SELECT count(*) FROM mesh.reservations WHERE ended_at IS NULL`)+m.queryInt(`SELECT count(*) FROM mesh.allocations`), 0)
	pools := mustCall(m, api.PoolList, api.None{}).Pools
	expectEqual(t, "name and active flag of the tenant's pool", pools[1].Name+fmt.Sprint(pools[1].Archived.IsZero()), "theirsfalse")
	expectAPIError(m, api.ReservationCreate, in, api.CodeConflict, "was deleted")
}

func TestUsageIsRecordedAndRolledUp(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 1, nil)
	in := gpuRequest(1)
	in.Wanted.Tenant, in.Wanted.Resources.CPU = "acme", 500
	r := m.reserve(in)
	m.advanceClockWithHeartbeats(30 * time.Minute)
	used := func() map[string]float64 {
		return mustCall(m, api.CapacityUsage, api.UsageIn{Tenant: "acme", To: m.Now().Add(time.Hour)}).Used
	}
	expectEqual(t, "usage after half an hour", used(), map[string]float64{"cpu": 250, "gpu": 0.5, "reservations": 0.5})
	m.advanceClockWithHeartbeats(2 * time.Minute)
	mustCall(m, api.ReservationRelease, api.ReservationRef{ID: r.ID})
	m.advanceClockWithHeartbeats(10 * time.Minute)
	expectEqual(t, "GPU minutes after release", used()["gpu"]*60, 32)
	m.exec(`UPDATE mesh.capacity_usage SET at = at - interval '9 days'`)
	m.exec(`UPDATE mesh.reservations SET ended_at = ended_at - interval '31 days'`)
	m.Advance(5 * time.Minute)
	expectEqual(t, "daily usage rows after the rollup",
		m.queryInt(`SELECT count(*) FROM mesh.capacity_usage WHERE what = 'gpu' AND at = date_trunc('day', at)`), 1)
	expectEqual(t, "ended reservations after a month", m.queryInt(`SELECT count(*) FROM mesh.reservations`), 0)
}

func TestQuotaLimitsTenantReservations(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 4, nil)
	mustCall(m, api.QuotaSet, api.Quota{Tenant: "acme", Limits: map[string]int64{"gpu": 2}})
	in := gpuRequest(2)
	m.reserve(in)
	in.Wanted.Tenant = "acme"
	r := m.reserve(in)
	in.Wanted.Devices[0].Count = 1
	expectAPIError(m, api.ReservationCreate, in, api.CodeConflict, "the quota of acme is 2 gpu: 2 already reserved, 1 more requested")
	expectEqual(t, "used", mustCall(m, api.QuotaList, api.None{}).Quotas[0].Used["gpu"], 2)
	mustCall(m, api.ReservationRelease, api.ReservationRef{ID: r.ID})
	expectEqual(t, "state after a release", m.reserve(in).State, api.ReservationBooked)
	expectAPIError(m, api.QuotaSet, api.Quota{Tenant: "acme", Limits: map[string]int64{"gpu": -1}}, api.CodeInvalidInput)
}

func TestPoolPolicyPartsValidateChanges(t *testing.T) {
	t.Parallel()
	var calls []extension.PoolDevices
	var result error
	validator := extension.PoolPolicy("reader", "1", func(_ context.Context, _ map[string]json.RawMessage, devices extension.PoolDevices) error {
		calls = append(calls, devices)
		return result
	})
	m := newMesh(t, func(s *setup) { s.parts = []extension.Part{validator} })
	pool := api.Pool{Name: "gpus", Class: "gpu", Sharing: "mig", Policy: map[string]json.RawMessage{"burst": json.RawMessage(`{"a": [1]}`)}}
	result = &api.Error{Code: api.CodeUnsupported, Message: "passed through"}
	expectAPIError(m, api.PoolPut, pool, api.CodeUnsupported, "passed through")
	result = errors.New("burst: too much")
	expectAPIError(m, api.PoolPut, pool, api.CodeInvalidInput, "policy: burst: too much")
	expectEqual(t, "pools after rejected policies", len(mustCall(m, api.PoolList, api.None{}).Pools), 1)
	result = nil
	mustCall(m, api.PoolPut, pool)
	expectEqual(t, "validator input", calls[2], extension.PoolDevices{Class: "gpu", Sharing: "mig"})
	result = errors.New("no")
	pool.Where = map[string]string{"zone": "a"}
	mustCall(m, api.PoolPut, pool)
	expectEqual(t, "validator calls after a label-only change", len(calls), 3)
	pool.Policy["burst"] = json.RawMessage(`{"a": [2]}`)
	expectAPIError(m, api.PoolPut, pool, api.CodeInvalidInput)
	expectEqual(t, "policy after a rejected change",
		strings.ReplaceAll(string(mustCall(m, api.PoolList, api.None{}).Pools[1].Policy["burst"]), " ", ""), `{"a":[1]}`)

	without := newMesh(t, nil)
	expectAPIError(without, api.PoolPut, pool, api.CodeInvalidInput, "unknown key burst")
}

func TestPoolRestrictsNodesAndTenants(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.addNode("n2", 1, nil)
	mustCall(m, api.PoolPut, api.Pool{Name: "gpus", Class: "gpu", Tenant: "acme"})
	in := coresRequest(1)
	in.Wanted.Pool = "gpus"
	expectAPIError(m, api.ReservationCreate, in, api.CodeForbidden, "belongs to the tenant acme")
	in.Wanted.Tenant = "acme"
	expectEqual(t, "nodes", reservedNodes(m.reserve(in)), []string{"n2"})
	c, err := capacity.New(capacity.Config{})
	if err != nil {
		t.Fatal(err)
	}
	all, err := c.Extension().Pools(t.Context(), m.Context())
	if err != nil {
		t.Fatal(err)
	}
	expectEqual(t, "pools to resync", all, []string{"default", "gpus"})
	mustCall(m, api.PoolArchive, api.PoolRef{Name: "gpus"})
	expectAPIError(m, api.ReservationCreate, in, api.CodeConflict, "archived")
	expectAPIError(m, api.PoolArchive, api.PoolRef{Name: "default"}, api.CodeConflict)
}

// Capacity.Place overwrites all of a placement's settings, as applying a mesh.json requires. The PlacementPut
// API method changes only the settings that it is given.
func TestPlaceReplacesAndPutMerges(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for _, node := range []string{"n1", "n2"} {
		m.addNode(node, 1, nil)
	}
	old := m.recordBuild("web", func(document *schema.Manifest) {
		document.Settings = map[string]schema.Setting{"a": {Type: "string"}, "b": {Type: "string"}}
	})
	place := func(in api.PlaceIn) api.PlaceIn {
		t.Helper()
		m.inTx(func(tx pgx.Tx) error {
			_, err := m.Context().Capacity.Place(t.Context(), tx, extension.Caller{Name: "anna"}, in)
			return err
		})
		return m.onlyPlacement()
	}
	in := api.PlaceIn{
		Module: "web", Pool: "default", Replicas: new(2), Settings: map[string]string{"a": "1"}, Bindings: map[string]string{},
		Wanted: &api.Wanted{Apart: "zone", Resources: placement.Amounts{CPU: 500}, Devices: []placement.DeviceRequest{{Class: "gpu", Count: 1}}},
	}
	expectMatchesInput := func(label string, got api.PlaceIn) {
		t.Helper()
		gotJSON, _ := json.Marshal(got)
		wantJSON, _ := json.Marshal(in)
		expectEqual(t, label, string(gotJSON), string(wantJSON))
	}
	expectMatchesInput("initial placement", place(in))
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Settings: map[string]string{"b": "2"}})
	expectEqual(t, "settings after a merge", m.onlyPlacement().Settings, map[string]string{"a": "1", "b": "2"})
	m.recordBuild("web", func(document *schema.Manifest) { document.Settings = map[string]schema.Setting{"b": {Type: "string"}} })
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", At: old[len("sha256:"):][:12], Unset: []string{"a"}})
	expectEqual(t, "pin", m.onlyPlacement().At, old)
	expectEqual(t, "settings after unset", m.onlyPlacement().Settings, map[string]string{"b": "2"})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(3)})
	expectEqual(t, "pin after scaling", m.onlyPlacement().At, old)
	expectAPIError(m, api.PlacementPut, api.PlaceIn{Module: "web", At: "ffff"}, api.CodeNotFound)
	in.Settings, in.Wanted = map[string]string{"b": "3"}, &api.Wanted{Exclude: []string{"gone"}}
	expectMatchesInput("replaced placement", place(in))
	expectEqual(t, "nodes", m.assignedNodes("web"), []string{"n1", "n2"})
	m.exec(`UPDATE mesh.assignments SET rolled_back = $1, pinned = $2`, m.recordBuild("web", nil), old)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", At: old})
	expectEqual(t, "assignments pinned explicitly after a rollback",
		m.queryInt(`SELECT count(*) FROM mesh.assignments WHERE pinned = $1 AND rolled_back IS NULL`, old), 2)
	in.At = old
	m.exec(`UPDATE mesh.assignments SET origin = 'hand' WHERE node = 'n1'`) // as if mesh.json assigned the module to n1
	in.Replicas = new(1)
	expectMatchesInput("placement alongside a manual assignment", place(in))
	expectEqual(t, "nodes including the manual assignment", m.assignedNodes("web"), []string{"n1", "n2"})
	in.Replicas = new(0)
	expectEqual(t, "placement after scaling to zero", place(in), api.PlaceIn{})
}

// onlyPlacement returns the mesh's single placement, or the zero value if there is none.
func (m *mesh) onlyPlacement() api.PlaceIn {
	m.t.Helper()
	all, err := m.Context().Capacity.Placements(m.t.Context(), m.Context().Store)
	if err != nil || len(all) > 1 {
		m.t.Fatalf("Placements() = %+v, %v; want at most one", all, err)
	}
	return append(all, api.PlaceIn{})[0]
}

// A replica that is pinned to an old build must be scheduled using the old build's requirements. It does not
// matter that no node can run the newest build.
func TestPinnedReplicaUsesPinnedRequirements(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	old := m.recordBuild("web", nil)
	m.recordBuild("web", func(document *schema.Manifest) { document.Capabilities = []string{"warp-drive"} })
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", At: old})
	expectEqual(t, "nodes", m.assignedNodes("web"), []string{"n1"})
	m.advanceClockWithHeartbeats(2 * time.Minute)
	expectEqual(t, "pin after reconciling", m.onlyPlacement().At, old)
}

// A module has a future reservation on a node, and an operator assigns the module there manually. When the
// reservation starts, it must not overwrite the operator's settings.
func TestLongReservationStartKeepsManualSettings(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.recordBuild("web", func(document *schema.Manifest) { document.Settings = map[string]schema.Setting{"a": {Type: "string"}} })
	wanted := api.Wanted{From: m.Context().Clock.Now().Add(time.Hour), Resources: placement.Amounts{CPU: 500}}
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Settings: map[string]string{"a": "placed"}, Wanted: &wanted})
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1", Settings: map[string]string{"a": "mine"}})
	m.advanceClockWithHeartbeats(2 * time.Hour)
	expectEqual(t, "unchanged manual assignments", m.queryInt(`SELECT count(*) FROM mesh.assignments WHERE origin = 'hand' AND settings = '{"a": "mine"}'`), 1)
	expectEqual(t, "reservations", m.queryInt(`SELECT count(*) FROM mesh.reservations WHERE ended_at IS NULL`), 0)
}
