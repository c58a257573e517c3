package capacity

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

// defaultPool is where whoever names none reserves.
const defaultPool = schema.DefaultPool

func poolOf(w api.Wanted) string { return cmp.Or(w.Pool, defaultPool) }

// reservation is one with what only the control plane needs of it.
type reservation struct {
	api.Reservation
	replica    bool           // one of as many as its module is to have
	assignment api.Assignment // how its module is assigned, wherever that is
	demand     map[string]int64
	seed       int64 // of the draw among the best nodes
	starts     time.Time
	// asked is when this process began to look for a place: nobody is told that there is none by what was known before.
	asked time.Time
	// tended is one that is looked at by and by: others may have read the nodes for it.
	tended bool
	in     *pool // as it was read, if it was
	fresh  bool  // nothing is written of it yet
}

// during is the time it is booked for.
func (r *reservation) during() placement.During {
	return placement.During{From: r.starts, To: r.Wanted.To}
}

// holder is how others are told who has something.
func (r *reservation) holder() string { return holder(r.ID, r.Module) }

func holder(id, module string) string { return cmp.Or(module, "reservation "+id) }

// size is on how many nodes it is.
func (r *reservation) size() int { return max(1, r.Wanted.Gang) }

const (
	mostCounted = 10_000  // nodes of a gang, replicas, devices
	mostAmount  = 1 << 50 // a petabyte, and far from where sums overflow
)

func checkReservation(in api.ReservationIn) error {
	w := in.Wanted
	if in.Module == "" && w.Resources == (placement.Amounts{}) && len(w.Devices) == 0 && !w.WholeNode {
		return errors.New("it reserves nothing: name a module, resources, devices or whole nodes")
	}
	return checkWanted(w)
}

func checkWanted(w api.Wanted) error {
	switch {
	case w.Gang < 0 || w.Gang > mostCounted:
		return fmt.Errorf("gang: %d is not between 1 and %d nodes", w.Gang, mostCounted)
	case min(w.Resources.CPU, w.Resources.Memory, w.Resources.Disk) < 0 || max(w.Resources.CPU, w.Resources.Memory, w.Resources.Disk) > mostAmount/int64(max(1, w.Gang)):
		return errors.New("resources: an amount is less than 0, or more than any machine has")
	case w.Priority < math.MinInt32 || w.Priority > math.MaxInt32:
		return fmt.Errorf("priority: %d is too far from 0", w.Priority)
	case !w.To.IsZero() && !w.To.After(w.From):
		return fmt.Errorf("to: it ends at %s, before it begins", w.To.Format(time.RFC3339))
	}
	for _, d := range w.Devices {
		if d.Class == "" || d.Count < 1 || d.Count > mostCounted {
			return fmt.Errorf("devices: %d of class %q cannot be had", d.Count, d.Class)
		}
	}
	return nil
}

func checkList(in api.ReservationListIn) error {
	states := []string{api.ReservationQueued, api.ReservationPending, api.ReservationBooked, api.ReservationBound, api.ReservationEnded}
	if in.State != "" && !slices.Contains(states, in.State) {
		return fmt.Errorf("state: no reservation is %q; it is %s", in.State, strings.Join(states, ", "))
	}
	return nil
}

func list(ctx context.Context, c *extension.MethodContext, in api.ReservationListIn) (api.ReservationListOut, error) {
	if in.Pool != "" {
		if _, err := poolNamed(ctx, c.Tx, in.Pool); err != nil {
			return api.ReservationListOut{}, err
		}
	}
	if in.Node != "" {
		if err := requireNodes(ctx, c.Tx, in.Node); err != nil {
			return api.ReservationListOut{}, err
		}
	}
	found, err := read(ctx, c.Tx, `
WHERE $1 IN ('', r.module) AND $2 IN ('', r.tenant) AND $3 IN ('', r.pool) AND $4 IN ('', r.state) AND (r.ended_at IS NULL OR $5)
  AND ($6 = '' OR EXISTS (SELECT FROM mesh.allocations l WHERE l.reservation = r.id AND l.node = $6)) ORDER BY r.created_at, r.id LIMIT 10000`,
		in.Module, in.Tenant, in.Pool, in.State, in.Ended || in.State == api.ReservationEnded, in.Node)
	out := api.ReservationListOut{Reservations: make([]api.Reservation, len(found))}
	for i, r := range found {
		out.Reservations[i] = r.Reservation
	}
	return out, err
}

// reserve makes a reservation, and places it or has it wait.
func (c *Capacity) reserve(ctx context.Context, host *extension.Context, tx pgx.Tx, in api.ReservationIn, admission *placement.Admission, by string) (api.Reservation, error) {
	r := reservation{Reservation: api.Reservation{Module: in.Module, Wanted: in.Wanted, By: by}}
	if r.Module != "" {
		if err := inventory.LockAssignments(ctx, tx); err != nil { // before quota and nodes, as everybody does
			return r.Reservation, err
		}
	}
	r.begin(host.Clock.Now())
	if err := c.admit(ctx, tx, &r, admission); err != nil {
		return r.Reservation, err
	}
	err := c.add(ctx, host, tx, &r)
	return r.Reservation, err
}

// begin has it begin when it is wanted, or now if that is over.
func (r *reservation) begin(now time.Time) {
	if r.starts = r.Wanted.From; r.starts.Before(now) {
		r.starts = now
	}
}

// admit asks every plugin whether somebody may have this.
func (c *Capacity) admit(ctx context.Context, tx pgx.Tx, r *reservation, admission *placement.Admission) error {
	if admission == nil || len(c.plugins) == 0 {
		return nil
	}
	needs, _, err := needsOf(ctx, tx, r.Module, r.assignment.At)
	if err != nil {
		return err
	}
	return c.ask(ctx, r.request(needs, nil), *admission)
}

func (c *Capacity) ask(ctx context.Context, request placement.Request, admission placement.Admission) error {
	for _, plugin := range c.plugins {
		err := plugin.Admit(ctx, request, admission)
		if known := (*api.Error)(nil); err != nil && !errors.As(err, &known) {
			return &api.Error{Code: api.CodeForbidden, Message: plugin.ID() + ": " + err.Error()}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func newID() string { return strings.ToLower(rand.Text()[:10]) }

// add writes a new reservation down that was admitted, and has it placed.
func (c *Capacity) add(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	now := host.Clock.Now()
	r.ID, r.Created, r.asked, r.seed = newID(), now, time.Now(), int64(c.config.Seed()>>1)
	r.Wanted.Pool = poolOf(r.Wanted)
	r.begin(now)
	r.starts, r.Wanted.To = r.starts.Truncate(time.Microsecond), r.Wanted.To.Truncate(time.Microsecond) // as the database has them
	if !r.Wanted.To.IsZero() && !r.Wanted.To.After(r.starts) {
		return &api.Error{Code: api.CodeInvalidInput, Message: "to: it would end before it begins"}
	}
	pool, err := mayReserve(ctx, tx, r.Wanted)
	if err != nil {
		return err
	}
	needs, _, err := needsOf(ctx, tx, r.Module, r.assignment.At)
	if err != nil {
		return err
	}
	r.in, r.demand = &pool, r.demands(needs)
	if pool.bounded {
		if err := checkDemand(ctx, tx, r.Wanted.Tenant, r.demand); err != nil {
			return err
		}
	}
	r.State = api.ReservationPending
	if c.config.Placer == PlacerPoolLease && r.Wanted.Gang == 0 {
		r.State = api.ReservationQueued
	}
	r.fresh = true
	if r.State == api.ReservationQueued || r.Module != "" { // what is on nodes refers to it
		if err := r.write(ctx, tx); err != nil {
			return err
		}
	}
	if r.State == api.ReservationQueued {
		return errors.Join(host.Work.Enqueue(ctx, tx, placerKind, r.Wanted.Pool, time.Time{}), r.remind(ctx, host, tx))
	}
	return c.place(ctx, host, tx, r, nil)
}

// reminder stands in the keys that only have reservations begin and end.
const reminder = " for "

// remind has a reservation looked at when something is to be done for it. What was booked for good needs none.
func (r *reservation) remind(ctx context.Context, host *extension.Context, tx pgx.Tx) error {
	now := host.Clock.Now()
	times := []time.Time{r.Wanted.To}
	if r.Module != "" && r.starts.After(now) {
		times = append(times, r.starts)
	}
	if r.State == api.ReservationPending && !r.tended {
		if err := look(ctx, host, tx, now.Truncate(time.Minute).Add(time.Minute)); err != nil {
			return err
		}
	}
	for _, at := range times {
		if at.IsZero() {
			continue
		}
		// Many may end at the same time, and would all wait for one row.
		if err := host.Work.Enqueue(ctx, tx, extension.PlaceKind, at.UTC().Format(time.RFC3339Nano)+reminder+r.ID[:1], at); err != nil {
			return err
		}
	}
	return nil
}

// become records another state, or only why it is in the one it has, and says it.
func (r *reservation) become(ctx context.Context, host *extension.Context, tx pgx.Tx, state, reason string) error {
	if r.State == state && r.Reason == reason && !r.fresh {
		return nil
	}
	news := r.State != state || r.fresh
	r.turn(host.Clock.Now(), state, reason)
	if err := r.write(ctx, tx); err != nil || !news {
		return err
	}
	return r.say(ctx, host, tx)
}

// turn changes the state without writing it.
func (r *reservation) turn(now time.Time, state, reason string) {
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

func (r *reservation) say(ctx context.Context, host *extension.Context, tx pgx.Tx) error {
	return host.Events.Publish(ctx, tx, extension.Event{
		Type: "reservation." + r.State, Tenant: r.Wanted.Tenant, Subject: extension.Resource{Type: "reservation", ID: r.ID},
		Data: map[string]any{"module": r.Module, "reason": r.Reason, "nodes": r.nodes()},
	})
}

// nodes are those it has something on, by name.
func (r *reservation) nodes() []string {
	names := make([]string, len(r.Allocations))
	for i, a := range r.Allocations {
		names[i] = a.Node
	}
	slices.Sort(names)
	return names
}

// end gives back what a reservation has, for good.
func (c *Capacity) end(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation, why string) error {
	if err := c.vacate(ctx, host, tx, r); err != nil {
		return err
	}
	if err := r.become(ctx, host, tx, api.ReservationEnded, why); err != nil {
		return err
	}
	if r.Module != "" { // its stateful providers were kept while the reservation lasted
		if err := inventory.DropUnneeded(ctx, host, tx); err != nil {
			return err
		}
	}
	return look(ctx, host, tx, time.Time{}) // somebody may have waited for it
}

// Release implements [extension.Capacity].
func (c *Capacity) Release(ctx context.Context, tx pgx.Tx, allocation string) error {
	var id string
	err := tx.QueryRow(ctx, `SELECT reservation FROM mesh.allocations WHERE id = $1`, allocation).Scan(&id)
	if errors.Is(err, pgx.ErrNoRows) {
		return &api.Error{Code: api.CodeNotFound, Message: "there is no allocation " + allocation}
	}
	if err != nil {
		return fmt.Errorf("release allocation %s: %w", allocation, err)
	}
	r, err := holdOne(ctx, tx, api.ReservationRef{ID: id})
	if err != nil {
		return err
	}
	if len(r.Allocations) <= 1 {
		return c.end(ctx, c.host, tx, &r, "it was given back")
	}
	// A gang is one smaller then.
	one := r
	one.Allocations = slices.DeleteFunc(slices.Clone(r.Allocations), func(a api.Allocation) bool { return a.ID != allocation })
	if err := c.vacate(ctx, c.host, tx, &one); err != nil {
		return err
	}
	for what, amount := range r.demand {
		if what != "reservations" {
			r.demand[what] = amount - amount/int64(r.size())
		}
	}
	r.Wanted.Gang--
	if _, err := tx.Exec(ctx, `UPDATE mesh.reservations SET wanted = $2, demand = $3 WHERE id = $1`, r.ID, r.Wanted, r.demand); err != nil {
		return fmt.Errorf("release allocation %s: %w", allocation, err)
	}
	return look(ctx, c.host, tx, time.Time{})
}

func (c *Capacity) tenantDeleted(ctx context.Context, host *extension.Context, tenant string) (string, error) {
	const batch = 100
	outcome := extension.Done
	err := host.Transact(ctx, func(tx pgx.Tx) error {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		theirs, err := read(ctx, tx, `WHERE r.tenant = $1 AND r.tenant <> '' AND r.ended_at IS NULL ORDER BY r.id LIMIT $2 FOR UPDATE`, tenant, batch)
		if err != nil {
			return err
		}
		for i := range theirs {
			if err := c.end(ctx, host, tx, &theirs[i], "the tenant "+tenant+" was deleted"); err != nil {
				return err
			}
		}
		if len(theirs) == batch {
			outcome = extension.SyncAgain
			return nil
		}
		_, err = tx.Exec(ctx, `UPDATE mesh.pools SET archived_at = mesh.mesh_now() WHERE tenant = $1 AND archived_at IS NULL`, tenant)
		return err
	})
	return outcome, err
}
