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

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// bindTimeout is how long a module waits for the node that was kept for it before it goes elsewhere.
	bindTimeout = 5 * time.Minute
	// forsaken is how long a node has been silent when its modules go elsewhere.
	forsaken = 5 * time.Minute
)

// lost finds reservations whose place is not what it was: the node was forgotten, or has been silent for long, the
// module was taken off, or a device is gone.
const lost = `
SELECT r.id FROM mesh.reservations r WHERE r.ended_at IS NULL AND r.state IN ('booked', 'bound') AND EXISTS (
  SELECT FROM mesh.allocations l LEFT JOIN mesh.nodes n ON n.name = l.node LEFT JOIN mesh.node_health h ON h.node = l.node
  WHERE l.reservation = r.id AND (n.name IS NULL OR h.silent_since < mesh.mesh_now() - $1::interval
    OR r.state = 'bound' AND NOT EXISTS (SELECT FROM mesh.assignments a WHERE a.node = l.node AND a.module = r.module)
    OR EXISTS (SELECT FROM mesh.bookings b JOIN mesh.atoms d ON d.id = b.atom WHERE b.allocation = l.id AND d.gone_at < mesh.mesh_now() - $1::interval)))`

// pinned is the manifest that the module of a reservation r stays at where it is.
const pinned = `(
  SELECT max(a.pinned) FROM mesh.allocations l JOIN mesh.assignments a ON a.node = l.node WHERE l.reservation = r.id AND a.module = r.module)`

// tend is the reconciler [extension.PlaceKind]: it ends what is over, binds what begins, follows what was built, and
// places what waits or has lost its place.
func (c *Capacity) tend(ctx context.Context, run *extension.Run, key string) (string, error) {
	waiting := `('pending')`
	if c.config.Placer == PlacerInline {
		waiting = `('pending', 'queued')` // since it was another placer
	}
	began := time.Now()
	var failed []error
	steps := []struct {
		which string
		args  []any
		do    tending
	}{
		{`SELECT id FROM mesh.reservations WHERE ended_at IS NULL AND ends_at <= mesh.mesh_now() ORDER BY ends_at, id`, nil, c.over},
		{`SELECT id FROM mesh.reservations WHERE state = 'booked' AND module <> '' AND starts_at <= mesh.mesh_now() ORDER BY starts_at, id`, nil, c.begin},
		{`
SELECT DISTINCT r.id FROM mesh.reservations r JOIN mesh.allocations l ON l.reservation = r.id
JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module AND a.origin <> 'placer'
WHERE r.ended_at IS NULL AND r.state = 'bound' ORDER BY r.id`, nil, c.takenOver},
		{lost + ` ORDER BY r.priority DESC, r.created_at, r.id`, []any{forsaken}, c.repair},
		{`
SELECT r.id FROM mesh.reservations r JOIN mesh.manifests m ON m.module = r.module
WHERE r.ended_at IS NULL AND r.state = 'bound' AND r.manifest <> coalesce(` + pinned + `, m.digest) ORDER BY r.id`, nil, refit},
		{`SELECT id FROM mesh.reservations WHERE state IN ` + waiting + ` ORDER BY priority DESC, created_at, id`, nil, c.retry},
	}
	if strings.Contains(key, reminder) {
		steps = steps[:3] // what ends has all others looked at
	}
	for _, step := range steps {
		failed = append(failed, c.all(ctx, run, began, step.do, step.which, step.args...))
	}
	failed = append(failed, run.Tx(ctx, func(tx pgx.Tx) error { return lookAgain(ctx, run.Context, tx) }))
	return extension.Done, errors.Join(failed...)
}

// all does something for each of the reservations that a query finds.
func (c *Capacity) all(ctx context.Context, run *extension.Run, began time.Time, do tending, which string, args ...any) error {
	var ids []string
	failed := []error{run.Tx(ctx, func(tx pgx.Tx) (err error) {
		ids, err = texts(ctx, tx, which, args...)
		return err
	})}
	for _, id := range ids {
		failed = append(failed, c.each(ctx, run, id, began, do))
	}
	return errors.Join(failed...)
}

// tending is something that is done for a reservation.
type tending func(context.Context, *extension.Context, pgx.Tx, *reservation) error

// each does something for a reservation in a transaction of its own. What cannot be done for it holds up no
// other, and is its reason.
func (c *Capacity) each(ctx context.Context, run *extension.Run, id string, began time.Time, do tending) error {
	err := run.Tx(ctx, func(tx pgx.Tx) error {
		r, err := holdOne(ctx, tx, api.ReservationRef{ID: id})
		if err != nil || r.State == api.ReservationEnded {
			return err
		}
		r.asked, r.tended = began, true
		return do(ctx, run.Context, tx, &r)
	})
	refusal := (*api.Error)(nil)
	if !errors.As(err, &refusal) {
		return err
	}
	return run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `UPDATE mesh.reservations SET reason = $2 WHERE id = $1 AND reason <> $2`, id, refusal.Message)
		return err
	})
}

func (c *Capacity) over(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	if r.Wanted.To.IsZero() || r.Wanted.To.After(host.Clock.Now()) {
		return nil // it was given more time since
	}
	return c.end(ctx, host, tx, r, "its time is over")
}

// takenOver gives up a reservation whose module somebody has assigned there himself: the place is his.
func (c *Capacity) takenOver(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	return c.end(ctx, host, tx, r, r.Module+" was assigned there by hand")
}

func (c *Capacity) retry(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	if r.State != api.ReservationPending && r.State != api.ReservationQueued {
		return nil // placed since
	}
	return c.place(ctx, host, tx, r, nil)
}

// begin puts a module where a place was kept for it. Where that cannot be it waits a while, and goes elsewhere.
func (c *Capacity) begin(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	if r.State != api.ReservationBooked {
		return nil
	}
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return fmt.Errorf("begin reservation %s: %w", r.ID, err)
	}
	err = c.bind(ctx, host, savepoint, r)
	if err == nil {
		return savepoint.Commit(ctx)
	}
	no := refusalOf(err)
	if no == nil {
		return err
	}
	if err := savepoint.Rollback(ctx); err != nil {
		return err
	}
	if host.Clock.Now().Sub(r.starts) < bindTimeout {
		return r.become(ctx, host, tx, r.State, "its place on "+no.node+" is not free yet: "+no.reason)
	}
	if err := c.vacate(ctx, host, tx, r); err != nil {
		return err
	}
	return c.place(ctx, host, tx, r, map[string]string{no.node: no.reason})
}

// refit counts what a module needs that was built anew. It runs where it is, whether there is room or not. What it
// claims besides is claimed by its being there.
func refit(ctx context.Context, _ *extension.Context, tx pgx.Tx, r *reservation) error {
	var at string
	if err := tx.QueryRow(ctx, `SELECT coalesce(`+pinned+`, '') FROM mesh.reservations r WHERE r.id = $1`, r.ID).Scan(&at); err != nil {
		return fmt.Errorf("read what %s is pinned to: %w", r.Module, err)
	}
	needs, _, err := needsOf(ctx, tx, r.Module, at)
	if err != nil {
		return err
	}
	amounts := r.amounts(needs)
	batch := &pgx.Batch{}
	batch.Queue(`UPDATE mesh.allocations SET cpu = $2, memory = $3, disk = $4 WHERE reservation = $1`, r.ID, amounts.CPU, amounts.Memory, amounts.Disk)
	batch.Queue(`UPDATE mesh.reservations SET manifest = $2, demand = $3 WHERE id = $1`, r.ID, needs.manifest, r.demands(needs))
	batch.Queue(`
DELETE FROM mesh.bookings b USING mesh.allocations l, mesh.atoms d
WHERE l.id = b.allocation AND d.id = b.atom AND l.reservation = $1 AND d.class = '' AND d.name <> ALL($2)`, r.ID, append([]string{}, needs.claims...))
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return fmt.Errorf("count what reservation %s needs now: %w", r.ID, err)
	}
	return nil
}

// repair finds another place for a reservation that has lost one. Where the module may still run it stays unless
// another place is found, and with its data it stays in any case.
func (c *Capacity) repair(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	still, err := texts(ctx, tx, lost+` AND r.id = $2`, forsaken, r.ID)
	if err != nil || len(still) == 0 {
		return err // somebody was quicker, or the node is back
	}
	var node, ails string
	err = tx.QueryRow(ctx, `
SELECT node, ails FROM (SELECT l.node, CASE WHEN n.name IS NULL OR r.state = 'bound' AND a.node IS NULL THEN '' WHEN h.silent THEN 'is silent' ELSE 'has lost a device of it' END AS ails
FROM mesh.reservations r JOIN mesh.allocations l ON l.reservation = r.id LEFT JOIN mesh.nodes n ON n.name = l.node
LEFT JOIN mesh.node_health h ON h.node = l.node LEFT JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module
WHERE r.id = $1) AS each ORDER BY ails = 'has lost a device of it', ails, node LIMIT 1`, r.ID).Scan(&node, &ails)
	if err != nil {
		return fmt.Errorf("read what ails reservation %s: %w", r.ID, err)
	}
	stateful, err := r.stateful(ctx, tx)
	if err != nil {
		return err
	}
	if stateful {
		return c.keepWithData(ctx, host, tx, r, node, ails)
	}
	before := *r
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return fmt.Errorf("repair reservation %s: %w", r.ID, err)
	}
	if err := c.vacate(ctx, host, savepoint, r); err != nil {
		return err
	}
	if err := c.place(ctx, host, savepoint, r, nil); err != nil {
		return err
	}
	if r.State == api.ReservationPending && ails != "" && r.Module != "" {
		if err := savepoint.Rollback(ctx); err != nil {
			return err
		}
		return before.become(ctx, host, tx, before.State, node+" "+ails+", and "+r.Reason)
	}
	return savepoint.Commit(ctx)
}

// keepWithData leaves a stateful module on its node. If only its assignment is missing, as after a rollback, it is
// assigned there again.
func (c *Capacity) keepWithData(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation, node, problem string) error {
	if problem == "" {
		if stayed, err := c.stay(ctx, host, tx, r); err != nil || stayed {
			return err
		}
		problem = "cannot run it"
	}
	return r.become(ctx, host, tx, r.State, fmt.Sprintf("%s %s, and has the data of %s: it goes elsewhere once it is released and placed again", node, problem, r.Module))
}

// lookAgain has reservations looked at when the next one begins or ends, and every minute while something is not as
// it should be. What was the matter with a module and is over is no reason any more.
func lookAgain(ctx context.Context, host *extension.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `
UPDATE mesh.reservations SET reason = '' WHERE ended_at IS NULL AND state = 'bound' AND reason <> '' AND id NOT IN (`+lost+`)`, forsaken)
	if err != nil {
		return fmt.Errorf("forget what was the matter: %w", err)
	}
	var next *time.Time
	err = tx.QueryRow(ctx, `
SELECT least(
  (SELECT min(ends_at) FROM mesh.reservations WHERE ended_at IS NULL AND ends_at > mesh.mesh_now()),
  (SELECT min(starts_at) FROM mesh.reservations WHERE state = 'booked' AND module <> '' AND starts_at > mesh.mesh_now()),
  CASE WHEN EXISTS (SELECT FROM mesh.reservations WHERE state IN ('queued', 'pending')) OR EXISTS (SELECT FROM mesh.node_health WHERE silent)
    OR EXISTS (SELECT FROM mesh.reservations WHERE ended_at IS NULL AND (ends_at <= mesh.mesh_now() OR state = 'booked' AND module <> '' AND starts_at <= mesh.mesh_now()))
    OR EXISTS (SELECT FROM mesh.bookings b JOIN mesh.atoms d ON d.id = b.atom WHERE d.gone_at IS NOT NULL)
  THEN date_trunc('minute', mesh.mesh_now()) + interval '1 minute' END)`).Scan(&next)
	if err != nil {
		return fmt.Errorf("read when reservations begin and end: %w", err)
	}
	if next == nil {
		return nil
	}
	return look(ctx, host, tx, *next)
}

// placeQueued is the reconciler capacity.placer.
func (c *Capacity) placeQueued(ctx context.Context, run *extension.Run, pool string) (string, error) {
	return extension.Done, c.all(ctx, run, time.Now(), c.retry,
		`SELECT id FROM mesh.reservations WHERE state = 'queued' AND pool = $1 ORDER BY priority DESC, created_at, id`, pool)
}

// Waits says why a module is not everywhere where nodes are to be chosen for it; "" where it is.
func Waits(ctx context.Context, q extension.Queryer, module string) (string, error) {
	var waits, all int
	var reason string
	var later *time.Time
	err := q.QueryRow(ctx, `
SELECT count(*) FILTER (WHERE state <> 'bound'), count(*), coalesce(max(reason) FILTER (WHERE state = 'pending'), ''), min(starts_at) FILTER (WHERE state = 'booked')
FROM mesh.reservations WHERE module = $1 AND ended_at IS NULL`, module).Scan(&waits, &all, &reason, &later)
	switch {
	case err != nil:
		return "", fmt.Errorf("read the places of %s: %w", module, err)
	case waits == 0:
		return "", nil
	case reason != "":
		return fmt.Sprintf("%d of %d wait for a place: %s", waits, all, reason), nil
	case later != nil:
		return fmt.Sprintf("%d of %d begin later, the first at %s", waits, all, later.UTC().Format(time.RFC3339)), nil
	}
	return fmt.Sprintf("%d of %d wait for a scheduler", waits, all), nil
}

// waiting is the extension's self-check.
func waiting(ctx context.Context, host *extension.Context) (findings []api.Finding, err error) {
	err = host.Transact(ctx, func(tx pgx.Tx) error {
		pending, err := read(ctx, tx, `WHERE r.state = 'pending' AND r.created_at < mesh.mesh_now() - interval '1 minute' ORDER BY r.priority DESC, r.created_at LIMIT 20`)
		for _, r := range pending {
			fix := "mesh reservation show " + r.ID
			if r.Module != "" {
				fix = "mesh place " + r.Module + " --explain"
			}
			findings = append(findings, api.Finding{
				Check: "reservation.waits", Severity: extension.SeverityWarning, Message: r.holder() + " waits for a place: " + r.Reason, Fix: fix,
			})
		}
		return err
	})
	return findings, err
}

// placedOn reads the reservations that have their module on a node.
func placedOn(ctx context.Context, tx pgx.Tx, node string) ([]reservation, error) {
	return read(ctx, tx, `
WHERE r.ended_at IS NULL AND r.state = 'bound' AND EXISTS (
  SELECT FROM mesh.allocations l JOIN mesh.assignments a ON a.node = l.node AND a.module = r.module AND a.origin = 'placer'
  WHERE l.reservation = r.id AND l.node = $1)
ORDER BY r.priority DESC, r.created_at, r.id`, node)
}

// toLeave is why what leaves a node does not go back there.
const toLeave = "it is leaving this node"

// Elsewhere implements [extension.Capacity].
func (c *Capacity) Elsewhere(ctx context.Context, tx pgx.Tx, node string) (map[string]api.Instead, error) {
	here, err := placedOn(ctx, tx, node)
	if err != nil || len(here) == 0 {
		return nil, err
	}
	all, err := c.everywhere(ctx, tx, "")
	nodes, to := slices.Clone(all), map[string]api.Instead{}
	for i := range here {
		r := &here[i]
		s, waits, wrong := c.searchFor(ctx, tx, r)
		if err = errors.Join(err, wrong); err != nil {
			return nil, err
		}
		s.request.Gang = nil
		for _, own := range r.nodes() {
			s.refused[own] = toLeave
		}
		result := s.plan(nodes)
		if waits = cmp.Or(waits, result.Unschedulable()); waits != "" {
			to[r.Module] = api.Instead{Waits: waits}
			continue
		}
		to[r.Module] = api.Instead{Node: result.Chosen[0].Node}
		for i, n := range nodes { // what goes there takes the place of the next
			if n.ID == result.Chosen[0].Node {
				nodes[i] = s.taken(n, result.Chosen, c.host.Clock.Now())
			}
		}
	}
	return to, nil
}

// Leave implements [extension.Capacity].
func (c *Capacity) Leave(ctx context.Context, tx pgx.Tx, node string, modules []string) (map[string]api.Instead, error) {
	here, err := placedOn(ctx, tx, node)
	if err != nil {
		return nil, err
	}
	to := map[string]api.Instead{}
	for _, r := range here {
		if modules != nil && !slices.Contains(modules, r.Module) {
			continue
		}
		r, err := holdOne(ctx, tx, api.ReservationRef{ID: r.ID})
		before := r.nodes()
		if err == nil {
			r.asked = time.Now()
			err = c.vacate(ctx, c.host, tx, &r)
		}
		if err == nil {
			err = c.place(ctx, c.host, tx, &r, map[string]string{node: toLeave})
		}
		if err != nil {
			return nil, err
		}
		instead := api.Instead{Waits: r.Reason}
		for _, now := range r.nodes() {
			if !slices.Contains(before, now) {
				instead.Node = now
			}
		}
		to[r.Module] = instead
	}
	return to, nil
}
