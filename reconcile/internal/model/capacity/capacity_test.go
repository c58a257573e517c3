package capacity_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/reconcile/simulator"
	"github.com/mesh-control/mesh/schema"
)

func TestReservationHoldsDeviceUntilReleased(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 1, nil)
	first := m.reserve(gpuRequest(1))
	expectEqual(t, "first state", first.State, api.ReservationBooked)
	second := m.reserve(gpuRequest(1))
	expectEqual(t, "second state and reason",
		second.State+": "+second.Reason, "pending: no node fits (1 node): 1 × capacity: gpu held by reservation "+first.ID)
	expectEqual(t, "stored reason", m.getReservation(second.ID).Reason, second.Reason)
	mustCall(m, api.ReservationRelease, api.ReservationRef{ID: first.ID})
	m.Settle()
	expectEqual(t, "second, once the first is released", m.getReservation(second.ID).State, api.ReservationBooked)
	expectEqual(t, "first reason", m.getReservation(first.ID).Reason, "released by anna")
}

func TestPlacementScalesAndMovesReplicas(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for _, node := range []string{"n1", "n2", "n3"} {
		m.addNode(node, 0, nil)
	}
	m.recordBuild("web", withPortClaim(80))
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(2)})
	two := m.assignedNodes("web")
	expectEqual(t, "replicas", len(two), 2)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(3)})
	expectEqual(t, "nodes", m.assignedNodes("web"), []string{"n1", "n2", "n3"})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(4)})
	waiting := mustCall(m, api.ReservationList, api.ReservationListIn{State: api.ReservationPending}).Reservations
	expectEqual(t, "reason of the fourth replica", waiting[0].Reason, "no node fits (3 nodes): 3 × excluded: already has the module")
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1)})
	one := m.assignedNodes("web")
	expectEqual(t, "replicas after scaling down", len(one), 1)
	out := mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1), Settings: map[string]string{}, Wanted: &api.Wanted{Priority: 3}})
	expectEqual(t, "node after a priority change", reservedNodes(out.Reservations...), one)
	other := "n1"
	if one[0] == other {
		other = "n2"
	}
	mustCall(m, api.NodeLabel, api.NodeLabelIn{Node: other, Labels: map[string]string{"zone": "a"}})
	out = mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1), Wanted: &api.Wanted{Where: map[string]string{"zone": "a"}}})
	expectEqual(t, "node after adding a label selector", reservedNodes(out.Reservations...), []string{other})
	expectEqual(t, "assignments after the move", m.assignedNodes("web"), []string{other})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(3), Wanted: &api.Wanted{}})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1), Wanted: &api.Wanted{Exclude: []string{"n1", "n3"}}})
	expectEqual(t, "node after scaling down with exclusions", m.assignedNodes("web"), []string{"n2"})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(0)})
	expectEqual(t, "replicas after scaling to zero", len(m.assignedNodes("web")), 0)
	expectAPIError(m, api.PlacementPut, api.PlaceIn{Module: "webb", Replicas: new(1)}, api.CodeNotFound, "module webb not found")
}

func TestPlacedModuleIsRemovedOnlyByScalingDown(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.recordBuild("web", nil)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1)})
	expectAPIError(m, api.AssignmentRemove, api.UnassignIn{Module: "web", Node: "n1"}, api.CodeConflict, "would be placed again")
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1"})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(0)})
	expectEqual(t, "assignments after editing and scaling to zero", len(m.assignedNodes("web")), 0)
}

// A module's requirements are unknown until it is built.
func TestUnbuiltModuleStaysPending(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	// The API rejects a module that is not in the catalogue, because the name is probably a typo.
	expectAPIError(m, api.ReservationCreate, api.ReservationIn{Module: "web"}, api.CodeNotFound, "module web not found")
	var r api.Reservation
	m.inTx(func(tx pgx.Tx) (err error) {
		r, err = m.Context().Capacity.Reserve(t.Context(), tx, api.ReservationIn{Module: "web"}, nil)
		return err
	})
	expectEqual(t, "reason", r.Reason, "web is not built yet: mesh build --behind")
	m.recordBuild("web", nil)
	expectEqual(t, "state after the build", m.getReservation(r.ID).State, api.ReservationBound)
}

func TestDisjointPeriodsShareDevice(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 1, nil)
	at := func(from, to time.Duration) api.ReservationIn {
		in := gpuRequest(1)
		in.Wanted.From, in.Wanted.To = m.Now().Add(from), m.Now().Add(to)
		return in
	}
	first, second := m.reserve(at(0, time.Hour)), m.reserve(at(time.Hour, 2*time.Hour))
	expectEqual(t, "states of the adjacent reservations", first.State+second.State, "bookedbooked")
	between := m.reserve(at(30*time.Minute, 90*time.Minute))
	expectEqual(t, "state of the overlapping reservation", between.State, api.ReservationPending)
	expectAPIError(m, api.ReservationCreate, at(2*time.Hour, time.Hour), api.CodeInvalidInput, "must be after the start time")
	m.advanceClockWithHeartbeats(61 * time.Minute)
	expectEqual(t, "reason after the end time", m.getReservation(first.ID).Reason, "reservation expired")
}

func TestLongModuleIsAssignedOnlyDuringReservation(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.recordBuild("night", withPortClaim(80))
	r := m.reserve(api.ReservationIn{Module: "night", Wanted: api.Wanted{From: m.Now().Add(time.Hour), To: m.Now().Add(2 * time.Hour)}})
	expectEqual(t, "before the start", r.State+fmt.Sprint(m.assignedNodes("night")), "booked[]")
	m.recordBuild("web", withPortClaim(80))
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1"}, api.CodeConflict, "port 80 on node n1 is reserved for night")
	m.advanceClockWithHeartbeats(61 * time.Minute)
	expectEqual(t, "during the reservation", m.getReservation(r.ID).State+fmt.Sprint(m.assignedNodes("night")), "bound[n1]")
	m.advanceClockWithHeartbeats(60 * time.Minute)
	expectEqual(t, "after the end", m.getReservation(r.ID).State+fmt.Sprint(m.assignedNodes("night")), "ended[]")
}

func TestLongRetriesDoNotRewriteUnchangedReason(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for i := range 5 {
		m.addNode(fmt.Sprintf("n%d", i), i%2, nil)
	}
	r := m.reserve(gpuRequest(3))
	before := m.queryInt(`SELECT xmin::text::int FROM mesh.reservations WHERE id = $1`, r.ID)
	m.advanceClockWithHeartbeats(100 * time.Minute)
	expectEqual(t, "reason", m.getReservation(r.ID).Reason, r.Reason)
	expectEqual(t, "version of the row", m.queryInt(`SELECT xmin::text::int FROM mesh.reservations WHERE id = $1`, r.ID), before)
}

func TestCachedImagesRaiseScore(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.addNode("n2", 0, nil)
	var image string
	m.recordBuild("web", func(document *schema.Manifest) { image = document.Resources[0].Image })
	scores := func() (out []float64) {
		for _, n := range mustCall(m, api.PlacementExplain, api.PlaceIn{Module: "web", Replicas: new(1)}).Nodes {
			out = append(out, n.Scores[placement.ScoreImageCached])
		}
		return out
	}
	expectEqual(t, "scores with no cached image", scores(), []float64{0, 0})
	m.setInventory("n2", schema.InventoryImages, []string{image})
	m.sendReports("n2")
	expectEqual(t, "scores with the image on n2", scores(), []float64{1, 0})
	m.exec(`UPDATE mesh.node_image_cache SET ready = false`)
	expectEqual(t, "scores while the image is not ready", scores(), []float64{0, 0})
	m.exec(`DROP TABLE mesh.node_image_cache`)
	m.setInventory("n1", schema.InventoryImages, []string{image})
	m.sendReports("n1")
	expectEqual(t, "scores without the cache table", scores(), []float64{0, 0})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1)})
	expectEqual(t, "replicas", len(m.assignedNodes("web")), 1)
}

func TestLabelAndDeviceChangesUnblockReservations(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 1, nil)
	byLabel, byAttribute := coresRequest(1), gpuRequest(1)
	byLabel.Wanted.Where = map[string]string{"zone": "a"}
	byAttribute.Wanted.Devices[0].Selector = map[string]string{"model": "a100"}
	first, second := m.reserve(byLabel), m.reserve(byAttribute)
	expectEqual(t, "initial reason", first.Reason, "no node fits (1 node): 1 × labels: not zone=a")
	mustCall(m, api.NodeLabel, api.NodeLabelIn{Node: "n1", Labels: map[string]string{"zone": "a"}})
	m.setInventory("n1", schema.InventoryDevices, []schema.Device{{Class: "gpu", Path: "/dev/dri/renderD128", Attributes: map[string]string{"model": "a100"}}})
	m.sendReports("n1")
	expectEqual(t, "states after the changes", m.getReservation(first.ID).State+m.getReservation(second.ID).State, "bookedbooked")
}

func TestGangIsBookedAtomically(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for _, node := range []string{"n1", "n2", "n3"} {
		m.addNode(node, 2, nil)
	}
	in := gpuRequest(2)
	in.Wanted.Gang = 2
	first, second := m.reserve(in), m.reserve(in)
	expectEqual(t, "allocations of the first gang", len(first.Allocations), 2)
	expectEqual(t, "state of the second gang",
		second.State+": "+second.Reason, "pending: only 1 of 2 nodes fit (3 nodes): 2 × capacity: gpu held by reservation "+first.ID)
	expectEqual(t, "bookings", m.queryInt(`SELECT count(*) FROM mesh.bookings`), 4)
}

func TestLowestPrioritySpotIsPreempted(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for i := range 3 {
		m.addNode(fmt.Sprintf("n%d", i), 1, nil)
	}
	spot := func(priority int) api.Reservation {
		in := gpuRequest(1)
		in.Wanted.Priority, in.Wanted.Spot = priority, true
		return m.reserve(in)
	}
	spots := []api.Reservation{spot(3), spot(1), spot(2)}
	in := gpuRequest(1)
	expectEqual(t, "state at priority 0", m.reserve(in).State, api.ReservationPending)
	in.Wanted.Priority = 5
	urgent := m.reserve(in)
	expectEqual(t, "node at priority 5", reservedNodes(urgent), reservedNodes(spots[1]))
	for i, state := range []string{api.ReservationBooked, api.ReservationPending, api.ReservationBooked} {
		expectEqual(t, fmt.Sprintf("spot %d", i), m.getReservation(spots[i].ID).State, state)
	}
	mustCall(m, api.ReservationRelease, api.ReservationRef{ID: urgent.ID})
	m.Settle()
	expectEqual(t, "state of the preempted reservation after the release", m.getReservation(spots[1].ID).State, api.ReservationBooked)
}

func TestWholeNodeReservationIsExclusive(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 1, nil)
	m.addNode("n2", 1, nil)
	small := m.reserve(coresRequest(1))
	whole := m.reserve(api.ReservationIn{Wanted: api.Wanted{WholeNode: true}})
	expectEqual(t, "distinct nodes", len(slices.Compact(reservedNodes(small, whole))), 2)
	expectEqual(t, "booked devices", len(whole.Allocations[0].Devices), 1)
	expectEqual(t, "state of a second whole-node reservation", m.reserve(api.ReservationIn{Wanted: api.Wanted{WholeNode: true}}).State, api.ReservationPending)
	m.recordBuild("web", nil)
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: whole.Allocations[0].Node}, api.CodeConflict, "is reserved for reservation "+whole.ID)
}

// Fifty concurrent requests for fifty GPUs must all be booked, each on a different device.
func TestConcurrentReservationsFillCapacity(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for i := range 10 {
		m.addNode(fmt.Sprintf("n%d", i), 5, nil)
	}
	for _, c := range []struct{ placers, pending int }{{50, 0}, {1, 1}} {
		var wait sync.WaitGroup
		created := make([]api.Reservation, c.placers)
		for i := range created {
			wait.Go(func() {
				var err error
				if created[i], err = api.ReservationCreate.Do(t.Context(), m, gpuRequest(1)); err != nil {
					t.Error(err)
				}
			})
		}
		wait.Wait()
		pending := slices.DeleteFunc(created, func(r api.Reservation) bool { return r.State == api.ReservationBooked })
		expectEqual(t, fmt.Sprintf("pending out of %d", c.placers), len(pending), c.pending)
		for _, r := range pending {
			if !strings.HasPrefix(r.Reason, "no node fits (10 nodes): ") || !strings.Contains(r.Reason, "gpu held by reservation ") {
				t.Errorf("reason = %s, want that all GPUs are held", r.Reason)
			}
		}
	}
	expectEqual(t, "bookings", m.queryInt(`SELECT count(DISTINCT atom) FROM mesh.bookings`), 50)
}

// Two concurrent reservations must not get the same GPU. To force a collision, a scheduler plugin always
// picks the first free one. The test also inserts an overlapping booking directly, which the database must
// reject.
func TestDeviceCannotBeDoubleBooked(t *testing.T) {
	t.Parallel()
	same := placement.Define(placement.Hooks{ID: "first", PreferAllocation: []placement.Picker{{Class: "gpu", Pick: func(
		_ placement.DeviceRequest, free []placement.Atom, _ placement.NodeView,
	) []placement.Atom {
		return free[:1]
	}}}})
	m := newMesh(t, func(s *setup) { s.parts = []extension.Part{extension.Scheduler(same)} })
	m.addNode("n1", 2, nil)
	var wait sync.WaitGroup
	for range 2 {
		wait.Go(func() {
			if r, err := api.ReservationCreate.Do(t.Context(), m, gpuRequest(1)); err != nil || r.State != api.ReservationBooked {
				t.Errorf("reservation = %+v, %v; want booked", r, err)
			}
		})
	}
	wait.Wait()
	for sql, code := range map[string]string{
		`INSERT INTO mesh.bookings SELECT allocation, atom, node, holder, starts_at, starts_at + interval '1 second'
		 FROM mesh.bookings LIMIT 1`: "23P01",
		`INSERT INTO mesh.bookings SELECT allocation, atom, node, holder, starts_at - interval '1 hour', starts_at - interval '1 hour'
		 FROM mesh.bookings LIMIT 1`: "23514",
	} {
		_, err := m.Store.Exec(t.Context(), sql)
		if pgErr := (*pgconn.PgError)(nil); !errors.As(err, &pgErr) || pgErr.Code != code {
			t.Errorf("%s: error = %v, want SQLSTATE %s", sql, err, code)
		}
	}
}

func TestCapacityShowListsUsageAndHolders(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 2, nil)
	m.recordBuild("web", withPortClaim(80))
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(1), Wanted: &api.Wanted{Resources: placement.Amounts{CPU: 2000}}})
	r := m.reserve(gpuRequest(1))
	n := mustCall(m, api.CapacityShow, api.CapacityIn{}).Nodes[0]
	expectEqual(t, "total", n.Total.CPU, 8000)
	expectEqual(t, "used", n.Used.CPU, 2000)
	expectEqual(t, "claims", n.Claims, []api.ClaimHeld{{Claim: "port 80", By: "web"}})
	expectEqual(t, "devices", n.Devices[0].By+n.Devices[1].By, "reservation "+r.ID)
}

func TestRebalanceOnlySuggestsMoves(t *testing.T) {
	t.Parallel()
	m := newMesh(t, func(s *setup) { s.capacity.Weights = map[string]float64{"spread": 1, "binpack": 0} })
	m.addNode("n1", 0, nil)
	for _, module := range []string{"web", "shop"} {
		m.recordBuild(module, nil)
		mustCall(m, api.PlacementPut, api.PlaceIn{Module: module, Replicas: new(1), Wanted: &api.Wanted{Resources: placement.Amounts{CPU: 3000, Memory: 4 * gib}}})
	}
	expectEqual(t, "moves with one node", len(mustCall(m, api.PlacementRebalance, api.CapacityIn{}).Moves), 0)
	m.addNode("n2", 0, nil)
	moves := mustCall(m, api.PlacementRebalance, api.CapacityIn{}).Moves
	expectEqual(t, "moves with two nodes", len(moves), 2)
	expectEqual(t, "source and destination", moves[0].From+moves[0].To, "n1n2")
	expectEqual(t, "nodes after rebalance", m.assignedNodes("web"), []string{"n1"})
}

func TestPoolPolicyPrewarmsImages(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.addNode("n2", 0, nil)
	var image string
	m.recordBuild("web", func(document *schema.Manifest) { image = document.Resources[0].Image })
	mustCall(m, api.NodeLabel, api.NodeLabelIn{Node: "n1", Labels: map[string]string{"zone": "a"}})
	mustCall(m, api.PoolPut, api.Pool{Name: "edge", Where: map[string]string{"zone": "a"}, Policy: map[string]json.RawMessage{
		api.PolicyPrewarmImages: json.RawMessage(`["web", "registry.mesh/other:1"]`),
	}})
	for node, want := range map[string][]string{"n1": {image, "registry.mesh/other:1"}, "n2": nil} {
		section, err := m.Context().Sections(t.Context(), extension.Node{Name: node})
		if err != nil {
			t.Fatal(err)
		}
		expectEqual(t, node, section.Site.CacheImages, want)
	}
}

func TestReserveSnapshotsAndValidatesInput(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	for _, n := range []string{"n1", "n2"} {
		m.addNode(n, 0, nil)
		mustCall(m, api.NodeLabel, api.NodeLabelIn{Node: n, Labels: map[string]string{"zone": n}})
	}
	in := coresRequest(1)
	in.Wanted.Where = map[string]string{}
	var created []api.Reservation
	m.inTx(func(tx pgx.Tx) error {
		for _, zone := range []string{"n1", "n2"} {
			in.Wanted.Where["zone"] = zone
			r, err := m.Context().Capacity.Reserve(t.Context(), tx, in, nil)
			if err != nil {
				return err
			}
			created = append(created, r)
		}
		return nil
	})
	for _, r := range created {
		now := m.getReservation(r.ID)
		expectEqual(t, "stored zone", now.Wanted.Where["zone"], reservedNodes(now)[0])
	}
	in.Wanted = api.Wanted{Resources: placement.Amounts{CPU: 1000}, From: simulator.Start.Add(time.Hour), To: simulator.Start.Add(time.Hour + 100*time.Nanosecond)}
	if _, err := api.ReservationCreate.Do(t.Context(), m, in); err == nil || !strings.Contains(err.Error(), "end time must be after the start time") {
		t.Errorf("sub-microsecond period: error = %v, want an invalid end time", err)
	}
}

func TestStartTimeAndPrewarmTakeEffectOrAreRefused(t *testing.T) {
	t.Parallel()
	var composed atomic.Int32
	m := newMesh(t, func(s *setup) {
		s.more = []extension.Extension{{Name: "composer", Reconcilers: []extension.Reconciler{{
			Name: extension.ComposeKind, ShardBy: extension.ShardNode,
			Run: func(context.Context, *extension.Run, string) (string, error) {
				composed.Add(1)
				return extension.Done, nil
			},
		}}}}
	})
	m.addNode("n1", 0, nil)
	m.addNode("n2", 0, nil)
	m.recordBuild("web", nil)
	prewarm := func(entry string) api.Pool {
		return api.Pool{Name: "edge", Policy: map[string]json.RawMessage{api.PolicyPrewarmImages: json.RawMessage(`["` + entry + `"]`)}}
	}
	expectAPIError(m, api.PoolPut, prewarm("nginx"), api.CodeNotFound, "no such module")
	expectAPIError(m, api.PoolPut, prewarm("not an image"), api.CodeInvalidInput, "cannot prewarm")
	mustCall(m, api.PoolPut, prewarm("web"))
	m.Settle()
	composed.Store(0)
	m.recordBuild("web", nil)
	expectEqual(t, "nodes recomposed after a build", composed.Load(), 2)

	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web"})
	later := api.PlaceIn{Module: "web", Wanted: &api.Wanted{From: m.Now().Add(time.Minute)}}
	expectAPIError(m, api.PlacementPut, later, api.CodeConflict, "already started")
	later.Replicas = new(2)
	mustCall(m, api.PlacementPut, later)
	expectEqual(t, "replicas before the start time", len(m.assignedNodes("web")), 1)
	m.advanceClockWithHeartbeats(2 * time.Minute)
	expectEqual(t, "replicas after the start time", len(m.assignedNodes("web")), 2)
}
