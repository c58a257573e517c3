package capacity

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// bindTimeout is how long the scheduler retries assigning a module to its reserved node. The assignment
	// can fail on a conflict, such as a port in use. After the timeout, the scheduler chooses another node.
	bindTimeout = 5 * time.Minute
	// rescheduleAfter is how long a node must be unreachable, or a device missing, before its reservations
	// are moved.
	rescheduleAfter = 5 * time.Minute
)

// needsRepairSQL selects the reservations that must be scheduled again. A reservation qualifies if its node
// was removed or its module was unassigned. It also qualifies if its node or one of its devices has been
// unavailable for longer than the interval $1.
const needsRepairSQL = `
SELECT r.id FROM mesh.reservations r WHERE r.ended_at IS NULL AND r.state IN ('booked', 'bound') AND EXISTS (
  SELECT FROM mesh.allocations l LEFT JOIN mesh.nodes n ON n.name = l.node LEFT JOIN mesh.node_health h ON h.node = l.node
  WHERE l.reservation = r.id AND (n.name IS NULL OR h.silent_since < mesh.mesh_now() - $1::interval
    OR r.state = 'bound' AND NOT EXISTS (SELECT FROM mesh.assignments a WHERE a.node = l.node AND a.module = r.module)
    OR EXISTS (SELECT FROM mesh.bookings b JOIN mesh.atoms d ON d.id = b.atom WHERE b.allocation = l.id AND d.gone_at < mesh.mesh_now() - $1::interval)))`

// pinnedDigestSQL selects the pinned manifest digest of a reservation's module, or NULL if it is not pinned.
// The outer query must alias the reservation as r.
const pinnedDigestSQL = `(
  SELECT max(a.pinned) FROM mesh.allocations l JOIN mesh.assignments a ON a.node = l.node WHERE l.reservation = r.id AND a.module = r.module)`

// reconcileReservations brings all reservations up to date. It ends expired reservations, assigns modules
// whose start time has come, moves reservations that lost a node, updates requirements after a new build, and
// retries pending reservations.
func (c *Capacity) reconcileReservations(ctx context.Context, run *extension.Run, key string) (string, error) {
	waiting := `('pending')`
	if c.config.Placer == PlacerInline {
		waiting = `('pending', 'queued')` // include reservations that were left queued when the Placer setting changed from PlacerPoolLease
	}
	began := time.Now()
	var failed []error
	steps := []struct {
		query string
		args  []any
		do    reservationStep
	}{
		{`SELECT id FROM mesh.reservations WHERE ended_at IS NULL AND ends_at <= mesh.mesh_now() ORDER BY ends_at, id`, nil, c.endReservationIfExpired},
		{`SELECT id FROM mesh.reservations WHERE state = 'booked' AND module <> '' AND starts_at <= mesh.mesh_now() ORDER BY starts_at, id`, nil, c.startReservation},
		{`
SELECT DISTINCT r.id FROM mesh.reservations r JOIN mesh.allocations l ON l.reservation = r.id
JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module AND a.origin <> 'placer'
WHERE r.ended_at IS NULL AND r.state = 'bound' ORDER BY r.id`, nil, c.endSupersededReservation},
		{needsRepairSQL + ` ORDER BY r.priority DESC, r.created_at, r.id`, []any{rescheduleAfter}, c.repairReservation},
		{`
SELECT r.id FROM mesh.reservations r JOIN mesh.manifests m ON m.module = r.module
WHERE r.ended_at IS NULL AND r.state = 'bound' AND r.manifest <> coalesce(` + pinnedDigestSQL + `, m.digest) ORDER BY r.id`, nil, updateReservationForNewManifest},
		{`SELECT id FROM mesh.reservations WHERE state IN ` + waiting + ` ORDER BY priority DESC, created_at, id`, nil, c.retryPlacement},
	}
	if strings.Contains(key, timerKeyMarker) {
		steps = steps[:3] // a timer only starts and ends reservations; the other steps are scheduled when a reservation ends
	} else {
		failed = append(failed, c.reconcilePoolModules(ctx, run))
	}
	for _, step := range steps {
		failed = append(failed, c.forEachReservation(ctx, run, began, step.do, step.query, step.args...))
	}
	failed = append(failed, run.Tx(ctx, func(tx pgx.Tx) error {
		return errors.Join(recomposeAfterPrewarmedBuild(ctx, run.Context, tx), scheduleNextReconcile(ctx, run.Context, tx))
	}))
	return extension.Done, errors.Join(failed...)
}

// forEachReservation calls fn for each reservation whose ID the query returns.
func (c *Capacity) forEachReservation(ctx context.Context, run *extension.Run, began time.Time, fn reservationStep, query string, args ...any) error {
	var ids []string
	failed := []error{run.Tx(ctx, func(tx pgx.Tx) (err error) {
		ids, err = queryStrings(ctx, tx, query, args...)
		return err
	})}
	for _, id := range ids {
		failed = append(failed, c.withLockedReservation(ctx, run, id, began, fn))
	}
	return errors.Join(failed...)
}

// reservationStep is an operation on one locked reservation.
type reservationStep func(context.Context, *extension.Context, pgx.Tx, *reservation) error

// withLockedReservation calls fn with the reservation locked. It uses a new transaction, so that a failure
// does not affect other reservations. If fn returns an api.Error, the message is stored as the reservation's
// Reason instead of being returned.
func (c *Capacity) withLockedReservation(ctx context.Context, run *extension.Run, id string, began time.Time, fn reservationStep) error {
	err := run.Tx(ctx, func(tx pgx.Tx) error {
		r, err := lockReservation(ctx, tx, api.ReservationRef{ID: id})
		if err != nil || r.State == api.ReservationEnded {
			return err
		}
		r.searchStarted, r.background = began, true
		return fn(ctx, run.Context, tx, &r)
	})
	apiErr := (*api.Error)(nil)
	if !errors.As(err, &apiErr) {
		return err
	}
	return run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE mesh.reservations SET reason = $2 WHERE id = $1 AND reason <> $2`, id, apiErr.Message)
		return err
	})
}

func (c *Capacity) endReservationIfExpired(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	if r.Wanted.To.IsZero() || r.Wanted.To.After(ext.Clock.Now()) {
		return nil // the end time was extended after the query for expired reservations ran
	}
	return c.endReservation(ctx, ext, tx, r, "reservation expired")
}

// endSupersededReservation ends a reservation after an operator has manually assigned its module to the
// reserved node. The manual assignment takes over the reserved devices.
func (c *Capacity) endSupersededReservation(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	if err := transferDevicesToAssignment(ctx, tx, r); err != nil {
		return err
	}
	return c.endReservation(ctx, ext, tx, r, r.Module+" was manually assigned to the reserved node")
}

func (c *Capacity) retryPlacement(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	if r.State != api.ReservationPending && r.State != api.ReservationQueued {
		return nil // the reservation was placed after it was selected for a retry
	}
	return c.placeReservation(ctx, ext, tx, r, nil)
}

// startReservation assigns a reservation's module to the reserved node. If the assignment conflicts, for
// example over a port, it is retried for up to bindTimeout before another node is chosen.
func (c *Capacity) startReservation(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	if r.State != api.ReservationBooked {
		return nil
	}
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return fmt.Errorf("create a database savepoint to start reservation %s: %w", r.ID, err)
	}
	err = c.assignModuleToBookedNodes(ctx, ext, savepoint, r)
	if err == nil {
		return savepoint.Commit(ctx)
	}
	rejection := asNodeRejection(err)
	if rejection == nil {
		return err
	}
	if err := savepoint.Rollback(ctx); err != nil {
		return err
	}
	if ext.Clock.Now().Sub(r.starts) < bindTimeout {
		return r.transitionTo(ctx, ext, tx, r.State, "reserved node "+rejection.node+" is not free yet: "+rejection.reason)
	}
	if err := c.vacateNodes(ctx, ext, tx, r); err != nil {
		return err
	}
	return c.placeReservation(ctx, ext, tx, r, map[string]string{rejection.node: rejection.reason})
}

// updateReservationForNewManifest copies the requirements of a module's new manifest into the module's
// reservation. The module stays on its node even if it no longer fits.
//
// Newly required ports and roles need no booking, because the module's assignment already protects them from
// other modules. Devices are rebooked later, when the node's declaration is next computed.
func updateReservationForNewManifest(ctx context.Context, _ *extension.Context, tx pgx.Tx, r *reservation) error {
	var at string
	if err := tx.QueryRow(ctx, `SELECT coalesce(`+pinnedDigestSQL+`, '') FROM mesh.reservations r WHERE r.id = $1`, r.ID).Scan(&at); err != nil {
		return fmt.Errorf("look up the pinned manifest for module %s: %w", r.Module, err)
	}
	needs, _, err := loadRequirements(ctx, tx, r.Module, at)
	if err != nil {
		return err
	}
	if err := recordUsage(ctx, tx, r.ID); err != nil {
		return err
	}
	amounts := r.effectiveAmounts(needs)
	batch := &pgx.Batch{}
	batch.Queue(`UPDATE mesh.allocations SET cpu = $2, memory = $3, disk = $4 WHERE reservation = $1`, r.ID, amounts.CPU, amounts.Memory, amounts.Disk)
	batch.Queue(`UPDATE mesh.reservations SET manifest = $2, demand = $3 WHERE id = $1`, r.ID, needs.manifest, r.quotaDemand(needs))
	batch.Queue(`
DELETE FROM mesh.bookings b USING mesh.allocations l, mesh.atoms d
WHERE l.id = b.allocation AND d.id = b.atom AND l.reservation = $1 AND d.class = '' AND d.name <> ALL($2)`, r.ID, append([]string{}, needs.claims...))
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return fmt.Errorf("update reservation %s to match its module's new manifest: %w", r.ID, err)
	}
	return nil
}

// repairReservation tries to move a broken reservation to another node. A reservation is broken if it has
// lost its node, a device or its module's assignment.
func (c *Capacity) repairReservation(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	still, err := queryStrings(ctx, tx, needsRepairSQL+` AND r.id = $2`, rescheduleAfter, r.ID)
	if err != nil || len(still) == 0 {
		return err // err is nil if the reservation no longer needs repair
	}
	var node, problem string
	err = tx.QueryRow(ctx, `
SELECT node, problem FROM (SELECT l.node,
  CASE WHEN n.name IS NULL OR r.state = 'bound' AND a.node IS NULL THEN '' WHEN h.silent THEN 'is silent' ELSE 'has lost a reserved device' END AS problem
FROM mesh.reservations r JOIN mesh.allocations l ON l.reservation = r.id LEFT JOIN mesh.nodes n ON n.name = l.node
LEFT JOIN mesh.node_health h ON h.node = l.node LEFT JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module
WHERE r.id = $1) AS each ORDER BY problem = 'has lost a reserved device', problem, node LIMIT 1`, r.ID).Scan(&node, &problem)
	if err != nil {
		return fmt.Errorf("check the health of the nodes booked by reservation %s: %w", r.ID, err)
	}
	return c.relocateReservation(ctx, ext, tx, r, node, problem)
}

// relocateReservation moves a reservation off node. problem describes what is wrong with the node, and is empty if the
// node or the assignment no longer exists.
//
// The reservation stays in place if its module is stateful. It also stays if no other node fits and the
// module may still be running.
func (c *Capacity) relocateReservation(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation, node, problem string) error {
	stateful, err := r.isStateful(ctx, tx)
	if err != nil {
		return err
	}
	if stateful {
		return c.keepStatefulModuleOnNode(ctx, ext, tx, r, node, problem)
	}
	var avoid map[string]string
	if r.heal && problem != "" {
		var obstacle string
		if avoid, obstacle, err = r.healConstraints(ctx, tx, node); err != nil {
			return err
		}
		if obstacle != "" {
			return r.transitionTo(ctx, ext, tx, r.State, node+" "+problem+", and "+obstacle)
		}
	}
	before := *r
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return fmt.Errorf("create savepoint before moving reservation %s to another node: %w", r.ID, err)
	}
	if err := c.vacateNodes(ctx, ext, savepoint, r); err != nil {
		return err
	}
	if err := c.placeReservation(ctx, ext, savepoint, r, avoid); err != nil {
		return err
	}
	if r.State == api.ReservationPending && problem != "" && r.Module != "" {
		if err := savepoint.Rollback(ctx); err != nil {
			return err
		}
		return before.transitionTo(ctx, ext, tx, before.State, node+" "+problem+", and "+r.Reason)
	}
	if err := savepoint.Commit(ctx); err != nil {
		return err
	}
	return announceMove(ctx, ext, tx, r, node)
}

// keepStatefulModuleOnNode leaves a reservation on the node that holds its module's data. problem describes
// what is wrong with the node, and is recorded in the reservation's Reason.
//
// Pass an empty problem if the node is fine but the module was unassigned. The function then first tries to
// assign the module to that node again.
func (c *Capacity) keepStatefulModuleOnNode(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation, node, problem string) error {
	if problem == "" {
		if stayed, err := c.tryRebookOnSameNodes(ctx, ext, tx, r); err != nil || stayed {
			return err
		}
		problem = "cannot run it"
	}
	reason := fmt.Sprintf("%s %s, and has the data of %s: to move the module, release the reservation and place it again", node, problem, r.Module)
	return r.transitionTo(ctx, ext, tx, r.State, reason)
}

// scheduleNextReconcile schedules the next run of reconcileReservations. Normally, that is when the next
// reservation starts or ends. The delay is at most a minute while there is a problem: a waiting reservation,
// a node that stopped reporting, or a missing device.
//
// It also clears the problem message of reservations that have recovered.
func scheduleNextReconcile(ctx context.Context, ext *extension.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `
UPDATE mesh.reservations SET reason = '' WHERE ended_at IS NULL AND state = 'bound' AND reason <> '' AND replacement IS NULL
  AND id NOT IN (`+needsRepairSQL+`)`, rescheduleAfter)
	if err != nil {
		return fmt.Errorf("clear the failure reason of reservations that no longer need repair: %w", err)
	}
	next, err := store.Value[*time.Time](ctx, tx, "find when the next reservation starts or ends", `
SELECT least(
  (SELECT min(ends_at) FROM mesh.reservations WHERE ended_at IS NULL AND ends_at > mesh.mesh_now()),
  (SELECT min(starts_at) FROM mesh.reservations WHERE state = 'booked' AND module <> '' AND starts_at > mesh.mesh_now()),
  CASE WHEN EXISTS (SELECT FROM mesh.reservations WHERE state IN ('queued', 'pending')) OR EXISTS (SELECT FROM mesh.node_health WHERE silent)
    OR EXISTS (SELECT FROM mesh.reservations WHERE ended_at IS NULL
      AND (ends_at <= mesh.mesh_now() OR state = 'booked' AND module <> '' AND starts_at <= mesh.mesh_now()))
    OR EXISTS (SELECT FROM mesh.bookings b JOIN mesh.atoms d ON d.id = b.atom WHERE d.gone_at IS NOT NULL)
  THEN date_trunc('minute', mesh.mesh_now()) + interval '1 minute' END)`)
	if err != nil {
		return err
	}
	if next == nil {
		return nil
	}
	return scheduleReconcile(ctx, ext, tx, *next)
}

// placeQueuedReservations is the reconciler that chooses nodes for a pool's queued reservations, highest
// priority first.
func (c *Capacity) placeQueuedReservations(ctx context.Context, run *extension.Run, pool string) (string, error) {
	return extension.Done, c.forEachReservation(ctx, run, time.Now(), c.retryPlacement,
		`SELECT id FROM mesh.reservations WHERE state = 'queued' AND pool = $1 ORDER BY priority DESC, created_at, id`, pool)
}

// PendingReason explains why some of a module's reservations are still waiting to run on a node. It returns
// "" if none is waiting.
func PendingReason(ctx context.Context, q extension.Queryer, module string) (string, error) {
	var unbound, all int
	var reason string
	var later *time.Time
	err := q.QueryRow(ctx, `
SELECT count(*) FILTER (WHERE state <> 'bound'), count(*), coalesce(max(reason) FILTER (WHERE state = 'pending'), ''),
  min(starts_at) FILTER (WHERE state = 'booked')
FROM mesh.reservations WHERE module = $1 AND ended_at IS NULL`, module).Scan(&unbound, &all, &reason, &later)
	switch {
	case err != nil:
		return "", fmt.Errorf("list reservations for module %s: %w", module, err)
	case unbound == 0:
		return "", nil
	case reason != "":
		return fmt.Sprintf("%d of %d waiting for a node: %s", unbound, all, reason), nil
	case later != nil:
		return fmt.Sprintf("%d of %d start later, the first at %s", unbound, all, later.UTC().Format(time.RFC3339)), nil
	}
	return fmt.Sprintf("%d of %d waiting for a scheduler", unbound, all), nil
}

// checkPendingReservations is the extension's self-check. It reports pending reservations that are over a
// minute old.
func checkPendingReservations(ctx context.Context, ext *extension.Context) (findings []api.Finding, err error) {
	err = ext.Transact(ctx, func(tx pgx.Tx) error {
		pending, err := readReservations(ctx, tx,
			`WHERE r.state = 'pending' AND r.created_at < mesh.mesh_now() - interval '1 minute' ORDER BY r.priority DESC, r.created_at LIMIT 20`)
		if err != nil {
			return err
		}
		for _, r := range pending {
			fix := "mesh reservation show " + r.ID
			if r.Module != "" {
				fix = "mesh place " + r.Module + " --explain"
			}
			findings = append(findings, api.Finding{
				Check: "reservation.waits", Severity: extension.SeverityWarning, Message: r.holderName() + " is waiting for a node: " + r.Reason, Fix: fix,
			})
		}
		return nil
	})
	return findings, err
}

// scheduledModuleReservationsOnNode returns the active reservations for which the scheduler has assigned a
// module to node.
func scheduledModuleReservationsOnNode(ctx context.Context, tx pgx.Tx, node string) ([]reservation, error) {
	return readReservations(ctx, tx, `
WHERE r.ended_at IS NULL AND r.state = 'bound' AND EXISTS (
  SELECT FROM mesh.allocations l JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module AND a.origin = 'placer'
  WHERE l.reservation = r.id AND l.node = $1)
ORDER BY r.priority DESC, r.created_at, r.id`, node)
}

// reasonLeaving is the rejection reason for the node that a module is being moved off.
const reasonLeaving = "the module is leaving this node"

// Elsewhere simulates draining a node, without changing anything. For each module that the scheduler placed
// there, it returns the destination node or the reason why the module could not move yet.
func (c *Capacity) Elsewhere(ctx context.Context, tx pgx.Tx, node string) (map[string]api.Instead, error) {
	bound, err := scheduledModuleReservationsOnNode(ctx, tx, node)
	if err != nil || len(bound) == 0 {
		return nil, err
	}
	all, err := readPoolNodes(ctx, tx, "")
	if err != nil {
		return nil, err
	}
	nodes, destinations := slices.Clone(all), map[string]api.Instead{}
	for i := range bound {
		r := &bound[i]
		s, pendingReason, err := c.newPlacementAttempt(ctx, tx, r)
		if err != nil {
			return nil, err
		}
		s.request.Gang = nil
		for _, current := range r.nodeNames() {
			s.refused[current] = reasonLeaving
		}
		result := s.chooseNodesInPool(nodes)
		if pendingReason = cmp.Or(pendingReason, result.Unschedulable()); pendingReason != "" {
			destinations[r.Module] = api.Instead{Waits: pendingReason}
			continue
		}
		destinations[r.Module] = api.Instead{Node: result.Chosen[0].Node}
		for i, n := range nodes { // simulate this booking on the chosen node, so that the next module sees the reduced capacity
			if n.ID == result.Chosen[0].Node {
				nodes[i] = s.copyNodeWithReservation(n, result.Chosen, c.ext.Clock.Now())
			}
		}
	}
	return destinations, nil
}

// Leave moves the given modules from node to other nodes. It affects only modules that the scheduler placed;
// a nil list selects all of those. The result maps each module to its new node, or to the reason why no node
// was found.
func (c *Capacity) Leave(ctx context.Context, tx pgx.Tx, node string, modules []string) (map[string]api.Instead, error) {
	bound, err := scheduledModuleReservationsOnNode(ctx, tx, node)
	if err != nil {
		return nil, err
	}
	destinations := map[string]api.Instead{}
	for _, r := range bound {
		if modules != nil && !slices.Contains(modules, r.Module) {
			continue
		}
		r, err := lockReservation(ctx, tx, api.ReservationRef{ID: r.ID})
		if err != nil {
			return nil, err
		}
		before := r.nodeNames()
		r.searchStarted = time.Now()
		if err := c.vacateNodes(ctx, c.ext, tx, &r); err != nil {
			return nil, err
		}
		if err := c.placeReservation(ctx, c.ext, tx, &r, map[string]string{node: reasonLeaving}); err != nil {
			return nil, err
		}
		instead := api.Instead{Waits: r.Reason}
		for _, current := range r.nodeNames() {
			if !slices.Contains(before, current) {
				instead.Node = current
			}
		}
		destinations[r.Module] = instead
	}
	return destinations, nil
}
