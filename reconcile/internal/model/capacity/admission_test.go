package capacity_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// admissionRecorder is an admission plugin that records each call and returns err.
type admissionRecorder struct {
	admissions []placement.Admission
	err        error
}

func (g *admissionRecorder) asSchedulerPlugin() extension.Part {
	return extension.Scheduler(placement.Define(placement.Hooks{ID: "gate", Admit: func(_ context.Context, _ placement.Request, a placement.Admission) error {
		g.admissions = append(g.admissions, a)
		return g.err
	}}))
}

func newMeshWithAdmissionRecorder(t *testing.T, placer string, more ...extension.Extension) (*mesh, *admissionRecorder) {
	t.Helper()
	g := &admissionRecorder{}
	return newMesh(t, func(s *setup) {
		s.capacity.Placer, s.parts, s.more = placer, []extension.Part{g.asSchedulerPlugin()}, more
	}), g
}

func TestAdmissionRunsOnceAndRejectionWritesNothing(t *testing.T) {
	t.Parallel()
	m, g := newMeshWithAdmissionRecorder(t, "")
	m.addNode("n1", 1, nil)
	in := gpuRequest(1)
	in.Wanted.Tenant = "acme"
	m.reserve(in)
	expectEqual(t, "admissions", g.admissions, []placement.Admission{{
		Tenant: "acme", Identity: "anna", IdentityKind: placement.IdentityOperator, SessionKind: placement.SessionToken,
		Action: "mesh:reservations:write", Resource: "pool/default",
	}})
	pending := m.reserve(in)
	m.advanceClockWithHeartbeats(20 * time.Minute)
	expectEqual(t, "admission calls after 20 minutes of retries", len(g.admissions), 2)

	rows := func() int {
		return m.queryInt(`SELECT (SELECT count(*) FROM mesh.reservations) + (SELECT count(*) FROM mesh.outbox) + (SELECT count(*) FROM mesh.work)`)
	}
	before := rows()
	g.err = errors.New("not today")
	expectAPIError(m, api.ReservationCreate, in, api.CodeForbidden, "gate: not today")
	g.err = &api.Error{Code: api.CodeUnsupported, Message: "passed through"}
	expectAPIError(m, api.ReservationCreate, in, api.CodeUnsupported, "passed through")
	g.err = nil
	in.Wanted.Pool = "nowhere"
	expectAPIError(m, api.ReservationCreate, in, api.CodeNotFound, "pool nowhere not found")
	expectEqual(t, "rows after rejected requests", rows(), before)

	g.err = errors.New("closed")
	m.addNode("n2", 1, nil)
	expectEqual(t, "state of the previously admitted reservation", m.getReservation(pending.ID).State, api.ReservationBooked)
}

func TestAdmissionRunsBeforeQueueing(t *testing.T) {
	t.Parallel()
	m, g := newMeshWithAdmissionRecorder(t, capacity.PlacerPoolLease)
	m.addNode("n1", 1, nil)
	g.err = errors.New("no")
	expectAPIError(m, api.ReservationCreate, gpuRequest(1), api.CodeForbidden, "no")
	expectEqual(t, "reservations after rejection", m.queryInt(`SELECT count(*) FROM mesh.reservations`), 0)
	g.err = nil
	expectEqual(t, "state once admitted", m.reserve(gpuRequest(1)).State, api.ReservationQueued)
	expectEqual(t, "admission calls", len(g.admissions), 2)
}

func TestAdmissionCoversWholeNodesPlacementsAndAssignments(t *testing.T) {
	t.Parallel()
	m, g := newMeshWithAdmissionRecorder(t, "")
	m.addNode("n1", 1, nil)
	m.recordBuild("web", nil)
	g.err = errors.New("no")
	expectAPIError(m, api.ReservationCreate, api.ReservationIn{Wanted: api.Wanted{WholeNode: true}}, api.CodeForbidden)
	expectAPIError(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1)}, api.CodeForbidden)
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1"}, api.CodeForbidden)
	expectEqual(t, "reservations and assignments", m.queryInt(`SELECT (SELECT count(*) FROM mesh.reservations) + (SELECT count(*) FROM mesh.assignments)`), 0)
	expectEqual(t, "admitted actions", g.admissions[1].Action+" "+g.admissions[2].Action, "mesh:reservations:write mesh:assignments:write")
}

var (
	rent    = api.Call[api.None, api.Reservation]{Group: "rooms", Method: "rent", Action: "mesh:rooms:write", Kind: api.Mutation}
	rentFor = api.Call[api.None, api.Reservation]{Group: "rooms", Method: "rentFor", Action: "mesh:rooms:write", Kind: api.Mutation}
)

// gpuReservingExtension returns a test extension with two API methods. "rent" reserves a GPU for the caller.
// "rentFor" does so indirectly, by calling "rent" from inside the extension. The extension stores its Context
// in *captured.
func gpuReservingExtension(captured **extension.Context) extension.Extension {
	return extension.Extension{
		Name: "rooms", Catalog: extension.Catalog{Actions: []string{rent.Action}},
		API: func(c *extension.Context) []extension.Method {
			*captured = c
			return []extension.Method{
				extension.Handle(rent, extension.Options{}, func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.Reservation, error) {
					admission := c.Admission("", rent.Action, extension.Resource{Type: "room", ID: "7"})
					return c.Capacity.Reserve(ctx, c.Tx, gpuRequest(1), &admission)
				}),
				extension.Handle(rentFor, extension.Options{LongPoll: true}, func(ctx context.Context, c *extension.MethodContext, _ api.None) (api.Reservation, error) {
					return rent.Do(ctx, c.API.For(c.Caller.Name), api.None{})
				}),
			}
		},
	}
}

func TestCapacityPortReservesAndReleases(t *testing.T) {
	t.Parallel()
	var port *extension.Context
	m, g := newMeshWithAdmissionRecorder(t, "", gpuReservingExtension(&port))
	m.addNode("n1", 1, nil)
	rented := mustCall(m, rent, api.None{})
	expectEqual(t, "admission calls", len(g.admissions), 1)
	m.inTx(func(tx pgx.Tx) error { return port.Capacity.Release(t.Context(), tx, rented.Allocations[0].ID) })
	expectEqual(t, "state after release", m.getReservation(rented.ID).State, api.ReservationEnded)

	undone := errors.New("undone")
	err := port.Transact(t.Context(), func(tx pgx.Tx) error {
		again, err := port.Capacity.Reserve(t.Context(), tx, gpuRequest(1), nil)
		expectEqual(t, "state inside the transaction", fmt.Sprint(again.State, err), "booked<nil>")
		return undone
	})
	if !errors.Is(err, undone) {
		t.Fatal(err)
	}
	expectEqual(t, "admission calls after a nil admission", len(g.admissions), 1)
	expectEqual(t, "bookings after rollback", m.queryInt(`SELECT count(*) FROM mesh.bookings`), 0)

	mustCall(m, api.QuotaSet, api.Quota{Limits: map[string]int64{"gpu": 0}})
	expectAPIError(m, rent, api.None{}, api.CodeConflict, "the quota of the mesh itself is 0 gpu")
}

func TestAdmissionIdentifiesOperatorAndAgent(t *testing.T) {
	t.Parallel()
	var port *extension.Context
	m, g := newMeshWithAdmissionRecorder(t, "", gpuReservingExtension(&port))
	m.addNode("n1", 2, nil)
	mustCall(m, rent, api.None{})
	mustCall(m, rentFor, api.None{})
	for i, want := range [][]string{{"anna", placement.IdentityOperator, "", ""}, {"anna", placement.IdentityAgent, "rooms", "anna through rooms"}} {
		a := g.admissions[i]
		expectEqual(t, "admission identity", []string{a.Identity, a.IdentityKind, a.Agent, a.Delegation}, want)
	}
	m.inTx(func(tx pgx.Tx) error {
		_, err := port.Capacity.Reserve(t.Context(), tx, gpuRequest(1), nil)
		return err
	})
	expectEqual(t, "admission calls after a nil admission", len(g.admissions), 2)
}

// An operator without permission for the pool is rejected before any plugin is called.
func TestAuthorisationRunsBeforeAdmission(t *testing.T) {
	t.Parallel()
	m, g := newMeshWithAdmissionRecorder(t, "", iam.Extension())
	m.addNode("n1", 2, nil)
	mustCall(m, api.PoolPut, api.Pool{Name: "theirs", Tenant: "acme"})
	mustCall(m, api.RolePut, api.Role{Name: "placer", Actions: []string{"mesh:reservations:*"}})
	mustCall(m, api.OperatorAdd, api.OperatorAddIn{Name: "ben", Grants: []api.Grant{{Role: "placer", Scope: "tenant/acme"}}})
	ben := m.As(extension.Caller{Name: "ben"})
	in := gpuRequest(1)
	_, err := api.ReservationCreate.Do(t.Context(), ben, in)
	if apiErr := (*api.Error)(nil); !errors.As(err, &apiErr) || apiErr.Code != api.CodeForbidden {
		t.Errorf("reserve in another pool: error = %v, want FORBIDDEN", err)
	}
	expectEqual(t, "admission calls", len(g.admissions), 0)
	in.Wanted.Pool, in.Wanted.Tenant = "theirs", "acme"
	created, err := api.ReservationCreate.Do(t.Context(), ben, in)
	if err != nil {
		t.Fatal(err)
	}
	expectEqual(t, "state in the tenant's pool", created.State, api.ReservationBooked)
	if _, err := api.ReservationRelease.Do(t.Context(), ben, api.ReservationRef{ID: created.ID, Pool: "theirs"}); err != nil {
		t.Error(err)
	}
}

func TestReschedulingSkipsAdmission(t *testing.T) {
	t.Parallel()
	closed := ""
	filter := extension.Scheduler(placement.Define(placement.Hooks{ID: "door", Filters: []placement.Filter{{ID: "door", Filter: func(
		_ placement.Request, n placement.NodeView,
	) string {
		if n.ID() == closed {
			return "closed"
		}
		return ""
	}}}}))
	g := &admissionRecorder{}
	m := newMesh(t, func(s *setup) { s.parts = []extension.Part{g.asSchedulerPlugin(), filter} })
	for _, node := range []string{"n1", "n2"} {
		m.addNode(node, 1, nil)
	}
	spot := gpuRequest(1)
	spot.Wanted.Spot = true
	repaired := m.reserve(spot)
	originalNode := repaired.Allocations[0].Node
	m.setInventory(originalNode, schema.InventoryDevices, []schema.Device{})
	m.sendReports(originalNode)
	expectEqual(t, "node right after the device disappears", m.getReservation(repaired.ID).Allocations[0].Node, originalNode) // not moved yet, in case the device comes back
	m.advanceClockWithHeartbeats(7 * time.Minute)
	now := m.getReservation(repaired.ID)
	expectEqual(t, "state after the grace period", now.State, api.ReservationBooked)
	if now.Allocations[0].Node == originalNode {
		t.Errorf("reservation is still on %s, want it moved", originalNode)
	}
	expectEqual(t, "admission calls after the move", len(g.admissions), 1)

	urgent := gpuRequest(1)
	urgent.Wanted.Priority = 1
	first := m.reserve(urgent)
	expectEqual(t, "state after preemption", m.getReservation(repaired.ID).State, api.ReservationPending)
	mustCall(m, api.ReservationRelease, api.ReservationRef{ID: first.ID})
	closed = now.Allocations[0].Node
	m.advanceClockWithHeartbeats(2 * time.Minute)
	expectEqual(t, "reason while the filter rejects the node", m.getReservation(repaired.ID).Reason,
		"no node fits (2 nodes): 1 × capacity: no gpu, 1 × door: closed")
	closed = ""
	m.advanceClockWithHeartbeats(2 * time.Minute)
	expectEqual(t, "state after the filter accepts the node", m.getReservation(repaired.ID).State, api.ReservationBooked)
	expectEqual(t, "admission calls for both reservations", len(g.admissions), 2)
}

// The module "night" reserves port 80 on a node, starting in an hour. Meanwhile, "web" takes that port. If
// the port is still taken after a timeout, the reservation must move to another node.
func TestBlockedReservationMovesAfterBindTimeout(t *testing.T) {
	t.Parallel()
	m, g := newMeshWithAdmissionRecorder(t, "")
	m.addNode("n1", 0, nil)
	m.addNode("n2", 0, nil)
	m.recordBuild("night", withPortClaim(80))
	r := m.reserve(api.ReservationIn{Module: "night", Wanted: api.Wanted{From: m.Now().Add(time.Hour)}})
	node := r.Allocations[0].Node
	m.recordBuild("web", nil)
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: node})
	m.recordBuild("web", withPortClaim(80)) // the new build adds the claim
	callsBefore := len(g.admissions)
	m.advanceClockWithHeartbeats(62 * time.Minute)
	expectEqual(t, "reason before the timeout", m.getReservation(r.ID).Reason,
		fmt.Sprintf("reserved node %s is not free yet: port 80 is claimed by web on node %s, and night claims it too", node, node))
	m.advanceClockWithHeartbeats(6 * time.Minute)
	now := m.getReservation(r.ID)
	expectEqual(t, "state after the timeout", now.State, api.ReservationBound)
	if len(now.Allocations) != 1 || now.Allocations[0].Node == node {
		t.Errorf("nodes = %v, want only the other node", reservedNodes(now))
	}
	expectEqual(t, "admission calls", len(g.admissions), callsBefore)
}

func TestExtensionSchedulerPartAffectsPlacement(t *testing.T) {
	t.Parallel()
	rejectAll := placement.Define(placement.Hooks{
		ID: "no", Filters: []placement.Filter{{ID: "no", Filter: func(placement.Request, placement.NodeView) string { return "never" }}},
	})
	m := newMesh(t, func(s *setup) {
		s.more = []extension.Extension{{Name: "strict", Parts: []extension.Part{extension.Scheduler(rejectAll)}}}
	})
	m.addNode("n1", 0, nil)
	expectEqual(t, "reason", m.reserve(coresRequest(1)).Reason, "no node fits (1 node): 1 × no: never")
}

func TestPluginUsesAllFourHookKinds(t *testing.T) {
	t.Parallel()
	all := placement.Define(placement.Hooks{
		ID: "all",
		Admit: func(_ context.Context, r placement.Request, _ placement.Admission) error {
			if r.Devices[0].Count > 1 {
				return errors.New("one is enough")
			}
			return nil
		},
		Filters: []placement.Filter{{ID: "all.filter", Filter: func(_ placement.Request, n placement.NodeView) string {
			if n.ID() == "n1" {
				return "not here"
			}
			return ""
		}}},
		Scorers: []placement.Scorer{{ID: "all.score", Weight: placement.Weight(10), Score: func(_ placement.Request, n placement.NodeView) float64 {
			if n.ID() == "n3" {
				return 1
			}
			return 0
		}}},
		PreferAllocation: []placement.Picker{{Class: "gpu", Pick: func(_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView) []placement.Atom {
			return free[len(free)-1:]
		}}},
	})
	m := newMesh(t, func(s *setup) { s.parts, s.capacity.TopN = []extension.Part{extension.Scheduler(all)}, 1 })
	for _, node := range []string{"n1", "n2", "n3"} {
		m.addNode(node, 2, nil)
	}
	expectAPIError(m, api.ReservationCreate, gpuRequest(2), api.CodeForbidden, "all: one is enough")
	r := m.reserve(gpuRequest(1))
	expectEqual(t, "node and devices", fmt.Sprint(reservedNodes(r), r.Allocations[0].Devices), "[n3] [{gpu /dev/dri/renderD129}]")
}

func TestReplicasAreAdmittedTogether(t *testing.T) {
	t.Parallel()
	m, g := newMeshWithAdmissionRecorder(t, "")
	for _, node := range []string{"n1", "n2", "n3"} {
		m.addNode(node, 0, nil)
	}
	m.recordBuild("web", nil)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(3)})
	expectEqual(t, "admission calls for three replicas", len(g.admissions), 1)
	g.err = errors.New("no")
	expectAPIError(m, api.PlacementPut, api.PlaceIn{Module: "web", Wanted: &api.Wanted{Priority: 9}}, api.CodeForbidden)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1)})
	expectEqual(t, "replicas after scaling down, which needs no admission", len(m.assignedNodes("web")), 1)
}

// With two scheduler processes, each queued reservation is placed exactly once. Even when no scheduler
// process runs, reservations must still expire and be moved off failed nodes.
func TestLongPoolLeasePlacesEachReservationOnce(t *testing.T) {
	t.Parallel()
	m := newMesh(t, func(s *setup) { s.capacity.Placer = capacity.PlacerPoolLease })
	for n := range 3 {
		m.addNode(fmt.Sprintf("n%d", n), 4, nil)
	}
	m.AddController()
	created := []api.Reservation{}
	for range 10 {
		created = append(created, m.reserve(gpuRequest(1)))
	}
	var wait sync.WaitGroup
	for _, host := range m.Hosts {
		wait.Go(func() {
			for range 5 {
				if _, err := host.Tick(t.Context(), "capacity.placer"); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wait.Wait()
	expectEqual(t, "booked reservations", m.queryInt(`SELECT count(*) FROM mesh.reservations WHERE state = 'booked'`), 10)
	expectEqual(t, "reservation.booked events", m.queryInt(`SELECT count(*) FROM mesh.outbox WHERE type = 'reservation.booked'`), 10)

	in := coresRequest(1)
	in.Wanted.To = m.Now().Add(time.Hour)
	r := m.reserve(in)
	m.Settle()
	m.exec(`DELETE FROM mesh.work WHERE kind = 'capacity.placer'`)
	gone := m.getReservation(created[0].ID).Allocations[0]
	m.setInventory(gone.Node, schema.InventoryDevices, []schema.Device{})
	m.sendReports(gone.Node)
	m.advanceClockWithHeartbeats(7 * time.Minute)
	if now := m.getReservation(created[0].ID); now.State == api.ReservationQueued || (now.State == api.ReservationBooked && now.Allocations[0].Node == gone.Node) {
		t.Errorf("reservation that lost its device is %s on %v, want it moved or pending", now.State, reservedNodes(now))
	}
	m.advanceClockWithHeartbeats(55 * time.Minute)
	expectEqual(t, "reason after the end time", m.getReservation(r.ID).Reason, "reservation expired")
}

func TestBothPlacersChooseSameNode(t *testing.T) {
	t.Parallel()
	var placed [2]string
	for i, placer := range []string{capacity.PlacerInline, capacity.PlacerPoolLease} {
		m := newMesh(t, func(s *setup) { s.capacity.Placer, s.capacity.Seed = placer, func() uint64 { return 42 } })
		for n := range 9 {
			m.addNode(fmt.Sprintf("n%d", n), 1, nil)
		}
		gang := gpuRequest(1)
		gang.Wanted.Gang = 2
		expectEqual(t, "state of a gang, which is never queued", m.reserve(gang).State, api.ReservationBooked)
		r := m.reserve(gpuRequest(1))
		if placer == capacity.PlacerPoolLease {
			expectEqual(t, "initial state", r.State, api.ReservationQueued)
			m.AddController()
			m.Settle()
			r = m.getReservation(r.ID)
		}
		placed[i] = fmt.Sprint(r.State, reservedNodes(r), r.Allocations[0].Devices)
	}
	expectEqual(t, "pool-lease placement", placed[1], placed[0])
}
