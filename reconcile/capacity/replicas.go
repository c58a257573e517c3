package capacity

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

func checkPlace(in api.PlaceIn) error {
	if !nameForm.MatchString(in.Module) {
		return fmt.Errorf("module name %q must match %s", in.Module, nameForm)
	}
	if in.Replicas != nil && (*in.Replicas < 0 || *in.Replicas > mostCounted) {
		return fmt.Errorf("replicas: %d is not between 0 and %d", *in.Replicas, mostCounted)
	}
	if in.At != "" && in.Latest {
		return errors.New("at: it is either pinned to a manifest or gets the newest")
	}
	if in.Wanted == nil {
		return nil
	}
	if in.Wanted.Gang > 0 {
		return errors.New("gang: replicas are placed one by one; mesh reservation create books several nodes together")
	}
	return checkWanted(*in.Wanted)
}

func requireModule(ctx context.Context, tx pgx.Tx, module string) error {
	known, err := inventory.Known(ctx, tx, module)
	if err == nil && !known {
		err = &api.Error{Code: api.CodeNotFound, Message: "there is no module " + module, Remedy: "mesh status, or mesh repo add URL"}
	}
	return err
}

// requireNodes refuses names that no node has: somebody has mistyped one.
func requireNodes(ctx context.Context, tx pgx.Tx, names ...string) error {
	if len(names) == 0 {
		return nil
	}
	unknown, err := texts(ctx, tx, `SELECT name FROM unnest($1::text[]) AS n (name) EXCEPT SELECT name FROM mesh.nodes ORDER BY name LIMIT 1`, names)
	if err == nil && len(unknown) > 0 {
		err = api.NoNode(unknown[0])
	}
	return err
}

// requireTyped refuses what nobody can have meant, of a module and nodes named by hand.
func requireTyped(ctx context.Context, tx pgx.Tx, in api.PlaceIn) error {
	if err := requireModule(ctx, tx, in.Module); err != nil || in.Wanted == nil {
		return err
	}
	return requireNodes(ctx, tx, in.Wanted.Exclude...)
}

// replicas reads a module's in a pool, those that have a place first.
func replicas(ctx context.Context, tx pgx.Tx, in api.PlaceIn, more string) ([]reservation, error) {
	return read(ctx, tx, `
WHERE r.module = $1 AND r.replica AND r.pool = $2 AND r.ended_at IS NULL ORDER BY r.state IN ('booked', 'bound') DESC, r.created_at, r.id`+more,
		in.Module, poolOf(api.Wanted{Pool: in.Pool}))
}

// another is a new replica beside others: as the first is, but for what is said of it.
func another(there []reservation, in placing) reservation {
	r := reservation{Reservation: api.Reservation{Module: in.Module}, replica: true}
	if len(there) > 0 {
		r.Wanted, r.assignment = there[0].Wanted, there[0].assignment
	}
	if in.Wanted != nil {
		r.Wanted = *in.Wanted
	}
	r.Wanted.Pool, r.Wanted.Tenant = poolOf(api.Wanted{Pool: in.Pool}), in.Tenant
	r.assignment = in.assign(r.assignment)
	return r
}

// put is the method [api.PlacementPut].
func (c *Capacity) put(ctx context.Context, m *extension.MethodContext, in api.PlaceIn) (api.PlaceOut, error) {
	if err := errors.Join(inventory.LockAssignments(ctx, m.Tx), requireTyped(ctx, m.Tx, in)); err != nil {
		return api.PlaceOut{}, err
	}
	return c.replicate(ctx, m, placing{PlaceIn: in})
}

// Place implements [extension.Capacity].
func (c *Capacity) Place(ctx context.Context, tx pgx.Tx, by extension.Caller, in api.PlaceIn) (api.PlaceOut, error) {
	if err := checkPlace(in); err != nil {
		return api.PlaceOut{}, &api.Error{Code: api.CodeInvalidInput, Message: in.Module + ": " + err.Error()}
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return api.PlaceOut{}, err
	}
	return c.replicate(ctx, &extension.MethodContext{Context: c.host, Tx: tx, Caller: by}, placing{in, true})
}

// Placements implements [extension.Capacity].
func (c *Capacity) Placements(ctx context.Context, q extension.Queryer) ([]api.PlaceIn, error) {
	rows, err := q.Query(ctx, `
SELECT DISTINCT ON (r.module, r.pool) r.module, r.pool, r.tenant, r.wanted, r.starts_at > mesh.mesh_now(), count(*) OVER (PARTITION BY r.module, r.pool),
  CASE WHEN a.node IS NULL THEN r.assignment
    ELSE jsonb_build_object('settings', a.settings, 'bindings', a.bindings, 'at', a.pinned, 'rolledBack', a.rolled_back) END
FROM mesh.reservations r LEFT JOIN mesh.allocations l ON l.reservation = r.id
LEFT JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module AND a.origin = 'placer'
WHERE r.replica AND r.ended_at IS NULL ORDER BY r.module, r.pool, a.node IS NULL, r.created_at, r.id`)
	if err != nil {
		return nil, fmt.Errorf("read placements: %w", err)
	}
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (in api.PlaceIn, err error) {
		in.Wanted, in.Replicas = &api.Wanted{}, new(int)
		var later bool
		var as api.Assignment
		err = row.Scan(&in.Module, &in.Pool, &in.Tenant, in.Wanted, &later, in.Replicas, &as)
		if in.Settings, in.Bindings = as.Settings, as.Bindings; as.RolledBack == "" { // which is no decision about the time after
			in.At = as.At
		}
		in.Wanted.Pool, in.Wanted.Tenant = "", ""
		if !later {
			in.Wanted.From = time.Time{}
		}
		return in, err
	})
	if err != nil {
		return nil, fmt.Errorf("read placements: %w", err)
	}
	return all, nil
}

// placing is what replicas are to be.
type placing struct {
	api.PlaceIn
	whole bool // its settings, bindings and pin are all there is, and not only what changes
}

// replicate makes a module's replicas in a pool as many as are wanted, and such as are wanted. Assignments are locked.
func (c *Capacity) replicate(ctx context.Context, m *extension.MethodContext, in placing) (api.PlaceOut, error) {
	out := api.PlaceOut{Reservations: []api.Reservation{}}
	if in.At != "" {
		manifest, err := inventory.FindManifest(ctx, m.Tx, in.Module, in.At)
		if err != nil {
			return out, err
		}
		in.At = manifest.Digest
	}
	there, err := replicas(ctx, m.Tx, in.PlaceIn, ` FOR UPDATE`)
	if err != nil {
		return out, err
	}
	if out.ByHand, err = asAssigned(ctx, m.Tx, in.Module, there); err != nil {
		return out, err
	}
	next := another(there, in)
	for i := len(there) - 1; i >= 0; i-- { // what somebody has assigned there himself since is none of them
		if len(there[i].Allocations) == 0 || !slices.Contains(out.ByHand, there[i].Allocations[0].Node) {
			continue
		}
		if err := c.takenOver(ctx, m.Context, m.Tx, &there[i]); err != nil {
			return out, err
		}
		there = slices.Delete(there, i, i+1)
	}
	if len(there) > 0 && there[0].Wanted.Tenant != in.Tenant {
		return out, &api.Error{
			Code: api.CodeForbidden, Message: fmt.Sprintf("the replicas of %s in the pool %s are those of %s", in.Module, there[0].Wanted.Pool, named(there[0].Wanted.Tenant)),
			Remedy: "name whose they are with --tenant, or give them up first: --replicas 0",
		}
	}
	wanted := max(1, len(there))
	next.By = m.Caller.Name
	next.begin(m.Clock.Now())
	if in.Replicas != nil {
		wanted = *in.Replicas
	}
	if wanted > len(there) || in.Wanted != nil {
		admission := m.Admission(in.Tenant, api.PlacementPut.Action, extension.Resource{Type: "module", ID: in.Module})
		if err := c.admit(ctx, m.Tx, &next, &admission); err != nil {
			return out, err
		}
	}
	// Who is where none is wanted goes first, and makes room for those that stay.
	slices.SortStableFunc(there, func(a, b reservation) int { return cmp.Compare(excluded(a, next.Wanted), excluded(b, next.Wanted)) })
	for len(there) > wanted {
		last := len(there) - 1
		if err := c.end(ctx, m.Context, m.Tx, &there[last], fmt.Sprintf("%s wants %d of %s", m.Caller.Name, wanted, in.Module)); err != nil {
			return out, err
		}
		there = there[:last]
	}
	for i := range there {
		r := &there[i]
		if err := c.adapt(ctx, m, r, next.Wanted, in); err != nil {
			return out, err
		}
		out.Reservations = append(out.Reservations, r.Reservation)
	}
	for range wanted - len(there) {
		r := next
		if err := c.add(ctx, m.Context, m.Tx, &r); err != nil {
			return out, err
		}
		out.Reservations = append(out.Reservations, r.Reservation)
	}
	return out, nil
}

// excluded is on how many nodes a reservation is that are not wanted.
func excluded(r reservation, wanted api.Wanted) (n int) {
	for _, node := range r.nodes() {
		if slices.Contains(wanted.Exclude, node) {
			n++
		}
	}
	return n
}

// asAssigned has replicas know how they are assigned: somebody may have changed that where they are. It gives the
// nodes that others have assigned the module to.
func asAssigned(ctx context.Context, tx pgx.Tx, module string, there []reservation) (others []string, err error) {
	all, err := inventory.AssignmentsTo(ctx, tx, module)
	for _, a := range all {
		if a.Origin != inventory.OriginPlacer {
			others = append(others, a.Node)
			continue
		}
		for i := range there {
			if slices.Contains(there[i].nodes(), a.Node) {
				there[i].assignment = a
			}
		}
	}
	return others, err
}

// assign is an assignment with what somebody says of it.
func (in placing) assign(a api.Assignment) api.Assignment {
	with := func(before, now map[string]string) map[string]string {
		values := map[string]string{}
		if !in.whole {
			maps.Copy(values, before)
		}
		for _, name := range in.Unset {
			delete(values, name)
		}
		maps.Copy(values, now)
		return values
	}
	switch {
	case in.At != "":
		a.At, a.RolledBack = in.At, ""
	case in.Latest, in.whole && a.RolledBack == "": // a rollback is no decision about the time after
		a.At, a.RolledBack = "", ""
	}
	a.Settings, a.Bindings = with(a.Settings, in.Settings), with(a.Bindings, in.Bindings)
	return a
}

// adapt makes a replica such as is wanted now. It stays where it is if that still fits, and is not taken off
// for something that fits nowhere.
func (c *Capacity) adapt(ctx context.Context, m *extension.MethodContext, r *reservation, wanted api.Wanted, in placing) error {
	assignment, starts := in.assign(r.assignment), r.starts
	if now := m.Clock.Now(); starts.After(now) { // it can still begin at another time
		next := reservation{Reservation: api.Reservation{Wanted: wanted}}
		next.begin(now)
		starts = next.starts
	}
	if sameWanted(r.Wanted, wanted) && starts.Equal(r.starts) && assignment.At == r.assignment.At && assignment.RolledBack == r.assignment.RolledBack &&
		maps.Equal(assignment.Settings, r.assignment.Settings) && maps.Equal(assignment.Bindings, r.assignment.Bindings) {
		return nil
	}
	if !wanted.To.IsZero() && !wanted.To.After(starts) {
		return &api.Error{Code: api.CodeInvalidInput, Message: "to: " + r.Module + " begins after that"}
	}
	if _, err := mayReserve(ctx, m.Tx, wanted); err != nil {
		return err
	}
	needs, _, err := needsOf(ctx, m.Tx, r.Module, assignment.At)
	if err != nil {
		return err
	}
	before := r.demand
	r.Wanted, r.assignment, r.starts = wanted, assignment, starts
	r.demand = r.demands(needs)
	if err := checkDemand(ctx, m.Tx, wanted.Tenant, beyond(r.demand, before)); err != nil {
		return err
	}
	if err := count(ctx, m.Tx, r.ID); err != nil { // what it was until now
		return err
	}
	_, err = m.Tx.Exec(ctx, `
UPDATE mesh.reservations SET wanted = $2, demand = $3, priority = $4, spot = $5, assignment = $6, starts_at = $7, ends_at = $8 WHERE id = $1`,
		r.ID, wanted, r.demand, wanted.Priority, wanted.Spot, assignment, starts, orNull(wanted.To))
	if err != nil {
		return fmt.Errorf("change reservation %s: %w", r.ID, err)
	}
	if len(r.Allocations) == 0 {
		return c.place(ctx, m.Context, m.Tx, r, nil)
	}
	if stayed, err := c.stay(ctx, m.Context, m.Tx, r); err != nil || stayed {
		return errors.Join(err, r.remind(ctx, m.Context, m.Tx))
	}
	if r.State == api.ReservationBound && !in.RelocateStateful {
		if err := inventory.RefuseRelocation(ctx, m.Tx, r.Module, r.nodes()...); err != nil {
			return err
		}
	}
	if err := c.vacate(ctx, m.Context, m.Tx, r); err != nil {
		return err
	}
	r.assignment = in.assign(r.assignment)
	err = c.place(ctx, m.Context, m.Tx, r, nil)
	if err == nil && r.State == api.ReservationPending {
		err = &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("%s would lose its place, and find no other: %s", r.Module, r.Reason),
			Remedy: "nothing was changed; mesh place " + r.Module + " --explain, with the same flags, says how every node does",
		}
	}
	return err
}

// stay books the nodes that a reservation has anew, with what it needs now.
func (c *Capacity) stay(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) (bool, error) {
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return false, fmt.Errorf("change reservation %s: %w", r.ID, err)
	}
	s, waits, err := c.searchFor(ctx, savepoint, r)
	if err != nil || waits != "" {
		return false, errors.Join(err, savepoint.Rollback(ctx))
	}
	s.stays = true
	s.mayStay()
	has, here := r.Allocations, r.nodes()
	if err := c.free(ctx, host, savepoint, r); err != nil {
		return false, err
	}
	if stayed, err := c.settle(ctx, host, savepoint, &s, here); err != nil || !stayed {
		r.Allocations = has
		return false, errors.Join(err, savepoint.Rollback(ctx))
	}
	return true, savepoint.Commit(ctx)
}

// sameWanted compares but for when it begins: that is over.
func sameWanted(a, b api.Wanted) bool {
	same := a.To.Equal(b.To)
	a.From, a.To, b.From, b.To = time.Time{}, time.Time{}, time.Time{}, time.Time{}
	before, _ := json.Marshal(a)
	now, _ := json.Marshal(b)
	return same && bytes.Equal(before, now)
}
