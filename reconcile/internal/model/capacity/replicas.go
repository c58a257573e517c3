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

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
)

func validatePlacement(in api.PlaceIn) error {
	if !namePattern.MatchString(in.Module) {
		return fmt.Errorf("module name %q must match %s", in.Module, namePattern)
	}
	if in.Replicas != nil && (*in.Replicas < 0 || *in.Replicas > maxCount) {
		return fmt.Errorf("replicas: %d is not between 0 and %d", *in.Replicas, maxCount)
	}
	if in.At != "" && in.Latest {
		return errors.New("the options \"at\" and \"latest\" are mutually exclusive")
	}
	if in.Wanted == nil {
		return nil
	}
	if in.Wanted.Gang > 0 {
		return errors.New("option \"gang\" is not supported for replicas; use `mesh reservation create` to book several nodes together")
	}
	return validateRequirements(*in.Wanted)
}

func checkModuleExists(ctx context.Context, tx pgx.Tx, module string) error {
	known, err := inventory.Known(ctx, tx, module)
	if err == nil && !known {
		err = &api.Error{Code: api.CodeNotFound, Message: "module " + module + " not found", Remedy: "mesh status, or mesh repo add URL"}
	}
	return err
}

// checkNodesExist returns an error if one of the named nodes does not exist.
func checkNodesExist(ctx context.Context, tx pgx.Tx, names ...string) error {
	if len(names) == 0 {
		return nil
	}
	unknown, err := queryStrings(ctx, tx,
		`SELECT name FROM unnest($1::text[]) AS n (name) EXCEPT SELECT name FROM mesh.nodes ORDER BY name LIMIT 1`, names)
	if err == nil && len(unknown) > 0 {
		err = api.NoNode(unknown[0])
	}
	return err
}

// checkPlacementNamesExist returns an error if a placement request names an unknown module or excludes an
// unknown node.
func checkPlacementNamesExist(ctx context.Context, tx pgx.Tx, in api.PlaceIn) error {
	if err := checkModuleExists(ctx, tx, in.Module); err != nil || in.Wanted == nil {
		return err
	}
	return checkNodesExist(ctx, tx, in.Wanted.Exclude...)
}

// readReplicas returns the reservations for a module's replicas in a pool. Replicas already placed on a node
// come first. sqlSuffix is appended to the query.
func readReplicas(ctx context.Context, tx pgx.Tx, in api.PlaceIn, sqlSuffix string) ([]reservation, error) {
	return readReservations(ctx, tx, `
WHERE r.module = $1 AND r.replica AND r.pool = $2 AND r.ended_at IS NULL ORDER BY r.state IN ('booked', 'bound') DESC, r.created_at, r.id`+sqlSuffix,
		in.Module, poolNameOrDefault(api.Wanted{Pool: in.Pool}))
}

// newReplica returns the reservation for a new replica. It copies the requirements and settings of the first
// existing replica, if any, and then overrides them with the values in spec.
func newReplica(existing []reservation, spec replicaSpec) reservation {
	r := reservation{Module: spec.Module, replica: true, predictable: spec.predictable}
	if len(existing) > 0 {
		r.Wanted, r.assignment = existing[0].Wanted, existing[0].assignment
		r.heal = existing[0].heal && !spec.replace
	}
	if spec.Heal != nil {
		r.heal = *spec.Heal
	}
	if spec.Wanted != nil {
		r.Wanted = *spec.Wanted
	}
	r.Wanted.Pool, r.Wanted.Tenant = poolNameOrDefault(api.Wanted{Pool: spec.Pool}), spec.Tenant
	r.assignment = spec.applyToAssignment(r.assignment)
	return r
}

// putPlacement is the API handler that creates, changes or scales a module's replicas in a pool.
func (c *Capacity) putPlacement(ctx context.Context, m *extension.MethodContext, in api.PlaceIn) (api.PlaceOut, error) {
	if err := errors.Join(inventory.LockAssignments(ctx, m.Tx), checkPlacementNamesExist(ctx, m.Tx, in)); err != nil {
		return api.PlaceOut{}, err
	}
	out, err := c.syncReplicas(ctx, m, replicaSpec{PlaceIn: in})
	if err != nil {
		return out, err
	}
	return out, inventory.CheckRoutes(ctx, m.Tx, in.Module)
}

// Update implements [extension.Placer].
func (c *Capacity) Update(ctx context.Context, m *extension.MethodContext, in api.PlaceIn) (api.PlaceOut, error) {
	if err := validatePlacement(in); err != nil {
		return api.PlaceOut{}, &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	if err := errors.Join(inventory.LockAssignments(ctx, m.Tx), checkPlacementNamesExist(ctx, m.Tx, in)); err != nil {
		return api.PlaceOut{}, err
	}
	return c.syncReplicas(ctx, m, replicaSpec{PlaceIn: in, predictable: true})
}

// Place creates or replaces a module's placement in a pool. Unlike putPlacement, it replaces the settings,
// bindings and pin instead of merging them. It chooses the same nodes as its dry run did.
func (c *Capacity) Place(ctx context.Context, tx pgx.Tx, by extension.Caller, in api.PlaceIn) (api.PlaceOut, error) {
	if err := validatePlacement(in); err != nil {
		return api.PlaceOut{}, &api.Error{Code: api.CodeInvalidInput, Message: in.Module + ": " + err.Error()}
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return api.PlaceOut{}, err
	}
	m, spec := &extension.MethodContext{Context: c.ext, Tx: tx, Caller: by}, replicaSpec{PlaceIn: in, replace: true, predictable: true}
	for _, a := range in.PerNode {
		if a.At == "" {
			continue
		}
		if _, err := inventory.FindManifest(ctx, tx, in.Module, a.At); err != nil {
			return api.PlaceOut{}, err
		}
	}
	if out, err := c.syncReplicas(ctx, m, spec); err != nil || len(in.PerNode) == 0 {
		return out, err
	}
	return c.syncReplicas(ctx, m, spec) // again, now that the new and moved replicas have their nodes
}

// Placements lists the modules whose nodes the scheduler chooses, with one entry per module and pool.
func (c *Capacity) Placements(ctx context.Context, q extension.Queryer) ([]api.PlaceIn, error) {
	rows, err := q.Query(ctx, `
SELECT DISTINCT ON (r.module, r.pool) r.module, r.pool, r.tenant, r.wanted, nullif(r.heal, false),
  r.starts_at > mesh.mesh_now(), count(*) OVER (PARTITION BY r.module, r.pool),
  CASE WHEN a.node IS NULL THEN r.assignment
    ELSE jsonb_build_object('settings', a.settings, 'bindings', a.bindings, 'at', a.pinned, 'rolledBack', a.rolled_back) END,
  jsonb_object_agg(a.node, jsonb_build_object('settings', a.settings, 'bindings', a.bindings, 'at', a.pinned, 'rolledBack', a.rolled_back))
    FILTER (WHERE a.node IS NOT NULL) OVER (PARTITION BY r.module, r.pool)
FROM mesh.reservations r LEFT JOIN mesh.allocations l ON l.reservation = r.id
LEFT JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module AND a.origin = 'placer'
WHERE r.replica AND r.ended_at IS NULL ORDER BY r.module, r.pool, a.node IS NULL, r.created_at, r.id`)
	if err != nil {
		return nil, fmt.Errorf("read module placement requests: %w", err)
	}
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (in api.PlaceIn, err error) {
		in.Wanted, in.Replicas = &api.Wanted{}, new(int)
		var later bool
		var as api.Assignment
		err = row.Scan(&in.Module, &in.Pool, &in.Tenant, in.Wanted, &in.Heal, &later, in.Replicas, &as, &in.PerNode)
		if in.Settings, in.Bindings = as.Settings, as.Bindings; as.RolledBack == "" { // include the pinned manifest only if the user chose it, not if a rollback set it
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

// replicaSpec is the desired state of a module's replicas.
type replicaSpec struct {
	api.PlaceIn
	replace     bool // overwrite the existing settings, bindings and pin, instead of merging the requested ones into them
	predictable bool // see [extension.Placer]
}

// forReplica applies the entry of PerNode for a replica's node, if there is one.
func (in replicaSpec) forReplica(r *reservation) replicaSpec {
	for _, node := range r.nodeNames() {
		if a, ok := in.PerNode[node]; ok {
			in.Settings, in.Bindings, in.At = a.Settings, a.Bindings, a.At
		}
	}
	return in
}

// syncReplicas creates, updates and removes a module's replicas in a pool to match spec. The caller must hold
// the assignments lock.
func (c *Capacity) syncReplicas(ctx context.Context, m *extension.MethodContext, spec replicaSpec) (api.PlaceOut, error) {
	out := api.PlaceOut{Reservations: []api.Reservation{}}
	if err := moduledata.CheckNotHeldByOthers(ctx, m.Tx, m.Parent.Holder, spec.Module); err != nil {
		return out, err
	}
	if spec.At != "" {
		manifest, err := inventory.FindManifest(ctx, m.Tx, spec.Module, spec.At)
		if err != nil {
			return out, err
		}
		spec.At = manifest.Digest
	}
	if err := inventory.SetShares(ctx, m.Context, m.Tx, spec.Module, spec.Shares); err != nil {
		return out, err
	}
	if spec.RelocateStateful {
		if err := inventory.ForgetHomes(ctx, m.Tx, spec.Module); err != nil {
			return out, err
		}
	}
	existing, err := readReplicas(ctx, m.Tx, spec.PlaceIn, ` FOR UPDATE`)
	if err != nil {
		return out, err
	}
	if out.ByHand, err = refreshAssignments(ctx, m.Tx, spec.Module, existing); err != nil {
		return out, err
	}
	next := newReplica(existing, spec)
	if existing, err = c.endReplicasOnManualNodes(ctx, m, existing, out.ByHand); err != nil {
		return out, err
	}
	if err := checkReplicasBelongToTenant(existing, spec); err != nil {
		return out, err
	}
	wanted := max(1, len(existing))
	next.By = m.Caller.Name
	next.setStartTime(m.Clock.Now())
	if spec.Replicas != nil {
		wanted = *spec.Replicas
	}
	if wanted > len(existing) && !spec.RelocateStateful {
		if err := checkNewReplicas(ctx, m.Tx, spec.Module, wanted-len(existing)); err != nil {
			return out, err
		}
	}
	if wanted > len(existing) || spec.Wanted != nil {
		admission := m.Admission(spec.Tenant, api.PlacementPut.Action, extension.Resource{Type: "module", ID: spec.Module})
		if err := c.admitReservation(ctx, m.Tx, &next, &admission); err != nil {
			return out, err
		}
	}
	// Remove surplus replicas first. The remaining replicas are updated next and may need the freed capacity.
	if existing, err = c.scaleDown(ctx, m, existing, next, wanted); err != nil {
		return out, err
	}
	if spec.Wanted != nil && wanted == len(existing) {
		if err := checkStartCanBeDelayed(existing, spec.Wanted.From, m.Clock.Now()); err != nil {
			return out, err
		}
	}
	for i := range existing {
		r := &existing[i]
		if err := c.updateReplica(ctx, m, r, next.Wanted, spec.forReplica(r)); err != nil {
			return out, err
		}
		out.Reservations = append(out.Reservations, r.Reservation)
	}
	for range wanted - len(existing) {
		r := next
		if err := c.createReservation(ctx, m.Context, m.Tx, &r); err != nil {
			return out, err
		}
		out.Reservations = append(out.Reservations, r.Reservation)
	}
	return out, setHealPolicy(ctx, m, next)
}

// checkNewReplicas refuses to add replicas that would lack the data of the module's only one.
func checkNewReplicas(ctx context.Context, tx pgx.Tx, module string, added int) error {
	present, err := queryStrings(ctx, tx, `SELECT node FROM mesh.assignments WHERE module = $1`, module)
	if err == nil && len(present) == 0 && added > 1 { // one of them returns to the data
		present, err = inventory.Homes(ctx, tx, module)
	}
	if err != nil {
		return err
	}
	return inventory.NewReplica{Module: module, Present: present}.Check(ctx, tx)
}

// checkStartCanBeDelayed refuses a future start time that would apply to no replica.
func checkStartCanBeDelayed(replicas []reservation, from, now time.Time) error {
	if len(replicas) == 0 || !from.After(now) || slices.ContainsFunc(replicas, func(r reservation) bool { return r.State != api.ReservationBound }) {
		return nil
	}
	module := replicas[0].Module
	return &api.Error{
		Code: api.CodeConflict, Message: "from: all replicas of " + module + " have already started",
		Remedy: "raise --replicas to add some that start later, or remove them first: mesh place " + module + " --replicas 0",
	}
}

// endReplicasOnManualNodes releases a module's reservations on the nodes listed in manual, and returns the
// other reservations. manual holds the nodes where an operator, rather than the scheduler, assigned the
// module.
func (c *Capacity) endReplicasOnManualNodes(
	ctx context.Context, m *extension.MethodContext, existing []reservation, manual []string,
) ([]reservation, error) {
	for i := len(existing) - 1; i >= 0; i-- {
		if len(existing[i].Allocations) == 0 || !slices.Contains(manual, existing[i].Allocations[0].Node) {
			continue
		}
		if err := c.endSupersededReservation(ctx, m.Context, m.Tx, &existing[i]); err != nil {
			return nil, err
		}
		existing = slices.Delete(existing, i, i+1)
	}
	return existing, nil
}

func checkReplicasBelongToTenant(existing []reservation, in replicaSpec) error {
	if len(existing) > 0 && existing[0].Wanted.Tenant != in.Tenant {
		return &api.Error{
			Code: api.CodeForbidden,
			Message: fmt.Sprintf("the replicas of %s in the pool %s belong to %s",
				in.Module, existing[0].Wanted.Pool, tenantDisplayName(existing[0].Wanted.Tenant)),
			Remedy: "specify their tenant with --tenant, or remove them first with --replicas 0",
		}
	}
	return nil
}

// scaleDown removes replicas until at most replicaCount remain. It starts with the replicas on nodes that the
// new requirements exclude, then those that are not running on a reachable node.
func (c *Capacity) scaleDown(
	ctx context.Context, m *extension.MethodContext, existing []reservation, next reservation, replicaCount int,
) ([]reservation, error) {
	reason := fmt.Sprintf("%s scaled %s to %d", m.Caller.Name, next.Module, replicaCount)
	unreachable, err := nodehealth.Unreachable(ctx, m.Tx)
	if err != nil {
		return nil, err
	}
	reachable := func(r reservation) int { return len(r.Allocations) - countNodesIn(r, unreachable) }
	slices.SortStableFunc(existing, func(a, b reservation) int {
		return cmp.Or(countNodesIn(a, next.Wanted.Exclude)-countNodesIn(b, next.Wanted.Exclude), len(b.Allocations)-len(a.Allocations),
			reachable(b)-reachable(a))
	})
	for len(existing) > replicaCount {
		last := len(existing) - 1
		if err := c.endReservation(ctx, m.Context, m.Tx, &existing[last], reason); err != nil {
			return nil, err
		}
		existing = existing[:last]
	}
	return existing, nil
}

// countNodesIn returns how many of the reservation's nodes are among names.
func countNodesIn(r reservation, names []string) (n int) {
	for _, node := range r.nodeNames() {
		if slices.Contains(names, node) {
			n++
		}
	}
	return n
}

// refreshAssignments reloads each replica's assignment, which an operator may have edited. It also returns
// the nodes where the module was assigned without the scheduler.
func refreshAssignments(ctx context.Context, tx pgx.Tx, module string, existing []reservation) (unscheduledNodes []string, err error) {
	all, err := inventory.AssignmentsTo(ctx, tx, module)
	if err != nil {
		return nil, err
	}
	for _, a := range all {
		if a.Origin != inventory.OriginPlacer {
			unscheduledNodes = append(unscheduledNodes, a.Node)
			continue
		}
		for i := range existing {
			if slices.Contains(existing[i].nodeNames(), a.Node) {
				existing[i].assignment = a
			}
		}
	}
	return unscheduledNodes, nil
}

// applyToAssignment returns a copy of a, updated with the settings, bindings and pin requested for the
// replicas.
func (in replicaSpec) applyToAssignment(a api.Assignment) api.Assignment {
	merge := func(before, now map[string]string) map[string]string {
		values := map[string]string{}
		if !in.replace {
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
	case in.Latest, in.replace && a.RolledBack == "": // unpin if asked to; replacing the spec also unpins, unless the pin came from a rollback
		a.At, a.RolledBack = "", ""
	}
	a.Settings, a.Bindings = merge(a.Settings, in.Settings), merge(a.Bindings, in.Bindings)
	return a
}

// updateReplica applies new requirements and settings to a replica. A replica that already has a node stays
// there if the node meets the new requirements. Updating such a replica fails if no node meets them.
func (c *Capacity) updateReplica(ctx context.Context, m *extension.MethodContext, r *reservation, wanted api.Wanted, in replicaSpec) error {
	assignment, starts := in.applyToAssignment(r.assignment), r.starts
	if now := m.Clock.Now(); starts.After(now) || (r.State != api.ReservationBound && wanted.From.After(now)) { // not started yet, so the start time can change
		next := reservation{Wanted: wanted}
		next.setStartTime(now)
		starts = next.starts
	}
	if sameRequirementsIgnoringStart(r.Wanted, wanted) && starts.Equal(r.starts) && assignment.At == r.assignment.At &&
		assignment.RolledBack == r.assignment.RolledBack &&
		maps.Equal(assignment.Settings, r.assignment.Settings) && maps.Equal(assignment.Bindings, r.assignment.Bindings) {
		return nil
	}
	if !wanted.To.IsZero() && !wanted.To.After(starts) {
		return &api.Error{Code: api.CodeInvalidInput, Message: "to: the end time must be after the start time of module " + r.Module}
	}
	if _, err := poolForReservation(ctx, m.Tx, wanted); err != nil {
		return err
	}
	needs, _, err := loadRequirements(ctx, m.Tx, r.Module, assignment.At)
	if err != nil {
		return err
	}
	before := r.demand
	r.Wanted, r.assignment, r.starts = wanted, assignment, starts
	r.demand = r.quotaDemand(needs)
	if err := checkDemandWithinQuota(ctx, m.Tx, wanted.Tenant, demandIncrease(r.demand, before)); err != nil {
		return err
	}
	if err := recordUsage(ctx, m.Tx, r.ID); err != nil { // record usage so far before the reserved amounts change
		return err
	}
	_, err = m.Tx.Exec(ctx, `
UPDATE mesh.reservations SET wanted = $2, demand = $3, priority = $4, spot = $5, assignment = $6, starts_at = $7, ends_at = $8,
  counted_at = CASE WHEN counted_at IS NOT NULL AND starts_at <> $7 THEN $7 ELSE counted_at END
WHERE id = $1`,
		r.ID, wanted, r.demand, wanted.Priority, wanted.Spot, assignment, starts, nilIfZero(wanted.To))
	if err != nil {
		return fmt.Errorf("update reservation %s: %w", r.ID, err)
	}
	if len(r.Allocations) == 0 {
		return c.placeReservation(ctx, m.Context, m.Tx, r, nil)
	}
	if stayed, err := c.tryRebookOnSameNodes(ctx, m.Context, m.Tx, r); err != nil || stayed {
		return errors.Join(err, r.scheduleTimers(ctx, m.Context, m.Tx))
	}
	return c.moveReplica(ctx, m, r, in)
}

// moveReplica moves a replica that no longer fits on its node. It fails if no other node fits.
func (c *Capacity) moveReplica(ctx context.Context, m *extension.MethodContext, r *reservation, in replicaSpec) error {
	if r.State == api.ReservationBound && !in.RelocateStateful {
		if err := inventory.RefuseRelocation(ctx, m.Tx, r.Module, r.nodeNames()...); err != nil {
			return err
		}
	}
	if err := c.vacateNodes(ctx, m.Context, m.Tx, r); err != nil {
		return err
	}
	r.assignment = in.applyToAssignment(r.assignment)
	err := c.placeReservation(ctx, m.Context, m.Tx, r, nil)
	if err == nil && r.State == api.ReservationPending {
		err = &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("%s would no longer fit on its node or any other: %s", r.Module, r.Reason),
			Remedy: "nothing was changed; run mesh place " + r.Module + " --explain with the same flags for details on each node",
		}
	}
	return err
}

// tryRebookOnSameNodes tries to keep reservation r on its current nodes after its requirements have changed.
// It reports whether r still fits there.
func (c *Capacity) tryRebookOnSameNodes(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) (bool, error) {
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return false, fmt.Errorf("create a database savepoint before reserving the same nodes again for reservation %s: %w", r.ID, err)
	}
	s, pendingReason, err := c.newPlacementAttempt(ctx, savepoint, r)
	if err != nil || pendingReason != "" {
		return false, errors.Join(err, savepoint.Rollback(ctx))
	}
	s.inPlace, s.previous = true, r.Allocations
	s.allowCurrentNodes()
	allocations, current := r.Allocations, r.nodeNames()
	if err := c.freeAllocations(ctx, ext, savepoint, r); err != nil {
		return false, err
	}
	if stayed, err := c.tryBookNodes(ctx, ext, savepoint, &s, current); err != nil || !stayed {
		r.Allocations = allocations
		return false, errors.Join(err, savepoint.Rollback(ctx))
	}
	return true, savepoint.Commit(ctx)
}

// sameRequirementsIgnoringStart reports whether a and b are equal, ignoring the start time.
func sameRequirementsIgnoringStart(a, b api.Wanted) bool {
	same := a.To.Equal(b.To)
	a.From, a.To, b.From, b.To = time.Time{}, time.Time{}, time.Time{}, time.Time{}
	before, _ := json.Marshal(a)
	now, _ := json.Marshal(b)
	return same && bytes.Equal(before, now)
}

// IsUnplaced reports whether a module has neither an assignment nor a reservation.
func IsUnplaced(ctx context.Context, q extension.Queryer, module string) (bool, error) {
	placed, err := store.Value[bool](ctx, q, "look up the placement of module "+module, `
SELECT EXISTS (SELECT FROM mesh.assignments WHERE module = $1)
  OR EXISTS (SELECT FROM mesh.reservations WHERE module = $1 AND module <> '' AND ended_at IS NULL)`, module)
	if err != nil {
		return false, err
	}
	return !placed, nil
}
