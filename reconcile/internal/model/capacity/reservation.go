package capacity

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// defaultPool is used by reservations that do not specify a pool.
const defaultPool = schema.DefaultPool

func poolNameOrDefault(w api.Wanted) string { return cmp.Or(w.Pool, defaultPool) }

// reservation extends api.Reservation with the controller's internal state.
type reservation struct {
	api.Reservation
	replica     bool           // counts towards the module's replica count
	assignment  api.Assignment // the module's settings, bindings and pin; kept when the module moves to another node
	heal        bool           // if the replica loses its node, it is deployed elsewhere without a push
	replacement *replacement   // nil unless such a deploy is in progress or has failed
	workload    *Workload      // nil if the reservation has a module, or only keeps capacity free
	demand      map[string]int64
	seed        int64 // seeds the random choice among the best nodes
	starts      time.Time
	// searchStarted is when this process started looking for nodes for the reservation. If no node fits and
	// the node cache is older than that, the search reloads the cache and tries again.
	searchStarted time.Time
	// background is true if a reconciler is choosing the reservation's nodes, and false during an API call. A
	// reconciler may use node data cached by another transaction.
	background bool
	// predictable is true if the nodes must be chosen immediately, and the same way in a dry run.
	predictable bool
	loadedPool  *pool // nil if the pool has not been read yet
	unsaved     bool  // the row has not been inserted yet
}

// period returns the time range that the reservation covers.
func (r *reservation) period() placement.During {
	return placement.During{From: r.starts, To: r.Wanted.To}
}

// holderName returns the name shown as the holder of the reserved resources.
func (r *reservation) holderName() string { return moduleOrReservationName(r.ID, r.Module) }

func moduleOrReservationName(id, module string) string { return cmp.Or(module, "reservation "+id) }

// nodeCount returns the number of nodes that the reservation needs.
func (r *reservation) nodeCount() int { return max(1, r.Wanted.Gang) }

const (
	maxCount  = 10_000  // limit on the nodes, replicas or devices in one request
	maxAmount = 1 << 50 // 1 PiB, small enough that sums do not overflow
)

func validateReservationRequest(in api.ReservationIn) error {
	w := in.Wanted
	if in.Module == "" && w.Resources == (placement.Amounts{}) && len(w.Devices) == 0 && !w.WholeNode {
		return errors.New("reservation is empty: specify a module, resources, devices or whole nodes")
	}
	return validateRequirements(w)
}

func validateRequirements(w api.Wanted) error {
	switch {
	case w.Gang < 0 || w.Gang > maxCount:
		return fmt.Errorf("gang: node count %d must be between 1 and %d", w.Gang, maxCount)
	case min(w.Resources.CPU, w.Resources.Memory, w.Resources.Disk) < 0 ||
		max(w.Resources.CPU, w.Resources.Memory, w.Resources.Disk) > maxAmount/int64(max(1, w.Gang)):
		return errors.New("resources: the requested CPU, memory or disk is negative or too large")
	case w.Priority < math.MinInt32 || w.Priority > math.MaxInt32:
		return fmt.Errorf("priority: %d is out of range", w.Priority)
	case !w.To.IsZero() && !w.To.After(w.From):
		return fmt.Errorf("to: end time %s must be after the start time", w.To.Format(time.RFC3339))
	}
	for _, d := range w.Devices {
		if d.Class == "" || d.Count < 1 || d.Count > maxCount {
			return fmt.Errorf("devices: invalid request for %d devices of class %q", d.Count, d.Class)
		}
	}
	return nil
}

func validateListFilter(in api.ReservationListIn) error {
	states := []string{api.ReservationQueued, api.ReservationPending, api.ReservationBooked, api.ReservationBound, api.ReservationEnded}
	if in.State != "" && !slices.Contains(states, in.State) {
		return fmt.Errorf("state: unknown state %q; use one of %s", in.State, strings.Join(states, ", "))
	}
	return nil
}

func listReservations(ctx context.Context, c *extension.MethodContext, in api.ReservationListIn) (api.ReservationListOut, error) {
	if in.Pool != "" {
		if _, err := readPool(ctx, c.Tx, in.Pool); err != nil {
			return api.ReservationListOut{}, err
		}
	}
	if in.Node != "" {
		if err := checkNodesExist(ctx, c.Tx, in.Node); err != nil {
			return api.ReservationListOut{}, err
		}
	}
	found, err := readReservations(ctx, c.Tx, `
WHERE $1 IN ('', r.module) AND $2 IN ('', r.tenant) AND $3 IN ('', r.pool) AND $4 IN ('', r.state) AND (r.ended_at IS NULL OR $5)
  AND ($6 = '' OR EXISTS (SELECT FROM mesh.allocations l WHERE l.reservation = r.id AND l.node = $6))
  AND ($7::text[] IS NULL OR r.module = ANY($7) OR r.pool = ANY($8)) ORDER BY r.created_at, r.id LIMIT 10000`,
		in.Module, in.Tenant, in.Pool, in.State, in.Ended || in.State == api.ReservationEnded, in.Node, c.Scope.IDs("module"), c.Scope.IDs("pool"))
	if err != nil {
		return api.ReservationListOut{}, err
	}
	out := api.ReservationListOut{Reservations: make([]api.Reservation, len(found))}
	for i, r := range found {
		out.Reservations[i] = r.Reservation
	}
	return out, nil
}

// admitAndCreateReservation runs the admission plugins and then creates the reservation.
func (c *Capacity) admitAndCreateReservation(
	ctx context.Context, ext *extension.Context, tx pgx.Tx, in api.ReservationIn, admission *placement.Admission, by string,
) (api.Reservation, error) {
	r := reservation{Module: in.Module, Wanted: in.Wanted, By: by}
	if r.Module != "" {
		if err := inventory.LockAssignments(ctx, tx); err != nil { // lock order: assignments, quota, nodes
			return r.Reservation, err
		}
	}
	r.setStartTime(ext.Clock.Now())
	if err := c.admitReservation(ctx, tx, &r, admission); err != nil {
		return r.Reservation, err
	}
	err := c.createReservation(ctx, ext, tx, &r)
	return r.Reservation, err
}

// setStartTime sets the reservation's start to the later of its requested start and now.
func (r *reservation) setStartTime(now time.Time) {
	if r.starts = r.Wanted.From; r.starts.Before(now) {
		r.starts = now
	}
}

// admitReservation lets the scheduler plugins reject r. It does nothing if admission is nil.
func (c *Capacity) admitReservation(ctx context.Context, tx pgx.Tx, r *reservation, admission *placement.Admission) error {
	if admission == nil || len(c.plugins) == 0 {
		return nil
	}
	needs, _, err := loadRequirements(ctx, tx, r.Module, r.assignment.At)
	if err != nil {
		return err
	}
	return c.runAdmissionPlugins(ctx, r.placementRequest(needs, nil), *admission)
}

func (c *Capacity) runAdmissionPlugins(ctx context.Context, request placement.Request, admission placement.Admission) error {
	for _, plugin := range c.plugins {
		err := plugin.Admit(ctx, request, admission)
		if apiErr := (*api.Error)(nil); err != nil && !errors.As(err, &apiErr) {
			return &api.Error{Code: api.CodeForbidden, Message: plugin.ID() + ": " + err.Error()}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func newRandomID() string { return strings.ToLower(rand.Text()[:10]) }

// createReservation stores a new reservation and either chooses its nodes or queues it for the scheduler. The
// caller must have run the admission plugins.
func (c *Capacity) createReservation(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	now := ext.Clock.Now()
	r.ID, r.Created, r.searchStarted, r.seed = newRandomID(), now, time.Now(), int64(c.config.Seed()>>1)
	if r.predictable {
		r.seed = int64(crc32.ChecksumIEEE([]byte(r.Module)))
	}
	r.Wanted.Pool = poolNameOrDefault(r.Wanted)
	r.setStartTime(now)
	r.starts, r.Wanted.To = r.starts.Truncate(time.Microsecond), r.Wanted.To.Truncate(time.Microsecond) // truncate to the precision that PostgreSQL stores
	if !r.Wanted.To.IsZero() && !r.Wanted.To.After(r.starts) {
		return &api.Error{Code: api.CodeInvalidInput, Message: "to: end time must be after the start time"}
	}
	pool, err := poolForReservation(ctx, tx, r.Wanted)
	if err != nil {
		return err
	}
	needs, _, err := loadRequirements(ctx, tx, r.Module, r.assignment.At)
	if err != nil {
		return err
	}
	r.loadedPool, r.demand = &pool, r.quotaDemand(needs)
	if pool.hasQuota {
		if err := checkDemandWithinQuota(ctx, tx, r.Wanted.Tenant, r.demand); err != nil {
			return err
		}
	}
	r.State = api.ReservationPending
	if c.config.Placer == PlacerPoolLease && r.Wanted.Gang == 0 && !r.predictable {
		r.State = api.ReservationQueued
	}
	r.unsaved = true
	if r.State == api.ReservationQueued || r.Module != "" { // insert the reservation's row now, because the next steps refer to it
		if err := r.save(ctx, tx); err != nil {
			return err
		}
	}
	if r.State == api.ReservationQueued {
		return errors.Join(ext.Work.Enqueue(ctx, tx, placerKind, r.Wanted.Pool, time.Time{}), r.scheduleTimers(ctx, ext, tx))
	}
	return c.placeReservation(ctx, ext, tx, r, nil)
}

// timerKeyMarker identifies a work queue key as a timer. Such keys have the form "<time> for <ID prefix>".
// For a timer, reconcileReservations only starts and ends the reservations that are due.
const timerKeyMarker = " for "

// scheduleTimers schedules reconcileReservations to run at r's start and end times. If r is still waiting for
// capacity, it also schedules a retry within a minute. A reservation that has started and has no end needs no
// timer.
func (r *reservation) scheduleTimers(ctx context.Context, ext *extension.Context, tx pgx.Tx) error {
	now := ext.Clock.Now()
	times := []time.Time{r.Wanted.To}
	if r.Module != "" && r.starts.After(now) {
		times = append(times, r.starts)
	}
	if r.State == api.ReservationPending && !r.background {
		if err := scheduleReconcile(ctx, ext, tx, now.Truncate(time.Minute).Add(time.Minute)); err != nil {
			return err
		}
	}
	for _, at := range times {
		if at.IsZero() {
			continue
		}
		// Reservations that end at the same time would all contend for one work queue row. To spread them
		// over several rows, the key includes the first character of the reservation ID.
		if err := ext.Work.Enqueue(ctx, tx, extension.PlaceKind, at.UTC().Format(time.RFC3339Nano)+timerKeyMarker+r.ID[:1], at); err != nil {
			return err
		}
	}
	return nil
}

// transitionTo saves the reservation with the given state and reason. It publishes an event if the state
// changed or the reservation is new.
func (r *reservation) transitionTo(ctx context.Context, ext *extension.Context, tx pgx.Tx, state, reason string) error {
	if r.State == state && r.Reason == reason && !r.unsaved {
		return nil
	}
	changed := r.State != state || r.unsaved
	r.setState(ext.Clock.Now(), state, reason)
	if err := r.save(ctx, tx); err != nil || !changed {
		return err
	}
	return r.publishStateEvent(ctx, ext, tx)
}

// setState updates the reservation's state, reason and timestamps without writing to the database.
func (r *reservation) setState(now time.Time, state, reason string) {
	r.State, r.Reason = state, reason
	switch {
	case state == api.ReservationEnded:
		r.Ended = now
	case state == api.ReservationPending:
		r.Booked = time.Time{}
	case r.Booked.IsZero():
		r.Booked = now
	}
}

func (r *reservation) publishStateEvent(ctx context.Context, ext *extension.Context, tx pgx.Tx) error {
	return ext.Events.Publish(ctx, tx, extension.Event{
		Type: "reservation." + r.State, Tenant: r.Wanted.Tenant, Subject: extension.Resource{Type: "reservation", ID: r.ID},
		Data: map[string]any{"module": r.Module, "reason": r.Reason, "nodes": r.nodeNames()},
	})
}

// nodeNames returns the sorted names of the nodes on which r has allocations.
func (r *reservation) nodeNames() []string {
	names := make([]string, len(r.Allocations))
	for i, a := range r.Allocations {
		names[i] = a.Node
	}
	slices.Sort(names)
	return names
}

// endReservation frees the reservation's resources and ends it permanently.
func (c *Capacity) endReservation(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation, reason string) error {
	if err := c.vacateNodes(ctx, ext, tx, r); err != nil {
		return err
	}
	if err := r.transitionTo(ctx, ext, tx, api.ReservationEnded, reason); err != nil {
		return err
	}
	if r.Module != "" { // remove the module's stateful dependencies, which were kept while the reservation lasted
		if err := inventory.DropUnneeded(ctx, ext, tx); err != nil {
			return err
		}
	}
	if r.demandsDevices() { // this frees some of the tenant's device quota, which another module may be waiting for
		if err := retryDeviceClaimsIfTenantHasQuota(ctx, ext, tx, r.Wanted.Tenant); err != nil {
			return err
		}
	}
	return scheduleReconcile(ctx, ext, tx, time.Time{}) // a pending reservation may fit now
}

// Release frees the allocation with the given ID. An allocation is the capacity that a reservation holds on
// one node. Releasing a reservation's last allocation ends the reservation.
func (c *Capacity) Release(ctx context.Context, tx pgx.Tx, allocation string) error {
	var id string
	err := tx.QueryRow(ctx, `SELECT reservation FROM mesh.allocations WHERE id = $1`, allocation).Scan(&id)
	if errors.Is(err, pgx.ErrNoRows) {
		return &api.Error{Code: api.CodeNotFound, Message: "capacity allocation " + allocation + " not found"}
	}
	if err != nil {
		return fmt.Errorf("find the reservation that owns allocation %s: %w", allocation, err)
	}
	r, err := lockReservation(ctx, tx, api.ReservationRef{ID: id})
	if err != nil {
		return err
	}
	if len(r.Allocations) <= 1 {
		return c.endReservation(ctx, c.ext, tx, &r, "last allocation released")
	}
	// The reservation spans several nodes. Release only this allocation's node and keep the others.
	released := r
	released.Allocations = slices.DeleteFunc(slices.Clone(r.Allocations), func(a api.Allocation) bool { return a.ID != allocation })
	if err := c.vacateNodes(ctx, c.ext, tx, &released); err != nil {
		return err
	}
	for resource, amount := range r.demand {
		if resource != "reservations" {
			r.demand[resource] = amount - amount/int64(r.nodeCount())
		}
	}
	r.Wanted.Gang--
	if _, err := tx.Exec(ctx, `UPDATE mesh.reservations SET wanted = $2, demand = $3 WHERE id = $1`, r.ID, r.Wanted, r.demand); err != nil {
		return fmt.Errorf("update the reservation after releasing allocation %s: %w", allocation, err)
	}
	return scheduleReconcile(ctx, c.ext, tx, time.Time{})
}

func (c *Capacity) releaseDeletedTenantCapacity(ctx context.Context, ext *extension.Context, tenant string) (string, error) {
	const batch = 100
	outcome := extension.Done
	// That extension releases the running replicas, each provider after its consumers.
	keepReplicas := slices.Contains(ext.Registry.Extensions(), "operations")
	err := ext.Transact(ctx, func(tx pgx.Tx) error {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		reservations, err := readReservations(ctx, tx,
			`WHERE r.tenant = $1 AND r.tenant <> '' AND r.ended_at IS NULL AND NOT (r.state = 'bound' AND $3) ORDER BY r.id LIMIT $2 FOR UPDATE`,
			tenant, batch, keepReplicas)
		if err != nil {
			return err
		}
		for i := range reservations {
			if err := c.endReservation(ctx, ext, tx, &reservations[i], "the tenant "+tenant+" was deleted"); err != nil {
				return err
			}
		}
		if len(reservations) == batch {
			outcome = extension.SyncAgain
			return nil
		}
		_, err = tx.Exec(ctx, `UPDATE mesh.pools SET archived_at = mesh.mesh_now() WHERE tenant = $1 AND archived_at IS NULL`, tenant)
		if err != nil {
			return err
		}
		return scheduleReconcile(ctx, ext, tx, time.Time{}) // unassigns those pools' modules
	})
	return outcome, err
}
