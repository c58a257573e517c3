package capacity

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/reconcile/work"
)

// search holds the state of one attempt to place a reservation.
type search struct {
	*reservation
	needs   requirements
	pool    pool
	request placement.Request
	options placement.Options
	refused map[string]string // nodes to avoid, with the reason
	inPlace bool              // the reservation is being rebooked on its current nodes
}

// newSearch prepares a search for r. A non-empty pendingReason means that r cannot be placed yet.
func (c *Capacity) newSearch(ctx context.Context, tx pgx.Tx, r *reservation) (s search, pendingReason string, err error) {
	s = search{reservation: r, refused: map[string]string{}}
	if s.needs, pendingReason, err = loadRequirements(ctx, tx, r.Module, r.assignment.At); err != nil || pendingReason != "" {
		return s, pendingReason, err
	}
	if r.loadedPool != nil {
		s.pool = *r.loadedPool
	} else if s.pool, err = readPool(ctx, tx, poolOf(r.Wanted)); err != nil {
		return s, "", err
	}
	peers, err := peerNodes(ctx, tx, r)
	if err != nil {
		return s, "", err
	}
	s.request = r.placementRequest(s.needs, peers)
	s.options = placement.Options{
		Plugins: c.plugins, Weights: c.config.Weights, TopN: c.config.TopN, Seed: uint64(r.seed), Avoid: s.refused, Surveys: &c.cache.surveys,
	}
	s.options.Cached, err = nodesWithImages(ctx, tx, s.needs.images)
	return s, "", err
}

// planInPool runs the planner on the nodes that belong to the reservation's pool.
func (s *search) planInPool(all []*placement.Node) placement.Result {
	return placement.Plan(s.request, s.pool.filterNodes(all), s.options)
}

// allowCurrentNodes removes the reservation's own nodes from its peers, so that the planner can choose them
// again.
func (s *search) allowCurrentNodes() {
	here := s.nodeNames()
	s.request.Peers = slices.DeleteFunc(s.request.Peers, func(node string) bool { return slices.Contains(here, node) })
}

// withoutOwnAllocations returns the nodes as they would be if the reservation were released.
func (s *search) withoutOwnAllocations(all []*placement.Node) []*placement.Node {
	s.allowCurrentNodes()
	left := slices.Clone(all)
	for i, n := range left {
		for _, a := range s.Allocations {
			if a.Node == n.ID {
				left[i] = n.Without(s.holderName(), a.Resources)
			}
		}
	}
	return left
}

// peerNodes returns the nodes where the reservation's module is assigned or has another reservation.
func peerNodes(ctx context.Context, tx pgx.Tx, r *reservation) ([]string, error) {
	if r.Module == "" {
		return nil, nil
	}
	return queryStrings(ctx, tx, `
SELECT node FROM mesh.assignments WHERE module = $1
UNION SELECT l.node FROM mesh.reservations r JOIN mesh.allocations l ON l.reservation = r.id
WHERE r.module = $1 AND r.module <> '' AND r.ended_at IS NULL AND r.id <> $2 ORDER BY 1`, r.Module, r.ID)
}

// nodesWithImages returns the nodes that have all the given images cached.
func nodesWithImages(ctx context.Context, tx pgx.Tx, images []string) (map[string]bool, error) {
	if len(images) == 0 {
		return nil, nil
	}
	if exists, err := hasImageCacheTable(ctx, tx); err != nil || !exists {
		return nil, err
	}
	nodes, err := queryStrings(ctx, tx,
		`SELECT node FROM mesh.node_image_cache WHERE image = ANY($1) AND ready GROUP BY node HAVING count(*) = $2`, images, len(images))
	cached := make(map[string]bool, len(nodes))
	for _, node := range nodes {
		cached[node] = true
	}
	return cached, err
}

// queryStrings runs a query that returns one text column.
func queryStrings(ctx context.Context, tx pgx.Tx, sql string, args ...any) ([]string, error) {
	rows, err := tx.Query(ctx, sql, args...)
	if err != nil {
		return nil, fmt.Errorf("list nodes, pools or reservations: %w", err)
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// placeReservation books nodes for r, or marks it pending with a reason. avoid maps excluded nodes to the
// reason for excluding them. If r has a module, the caller must hold the assignments lock.
func (c *Capacity) placeReservation(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation, avoid map[string]string) error {
	s, pendingReason, err := c.newSearch(ctx, tx, r)
	if err == nil && pendingReason == "" {
		maps.Copy(s.refused, avoid)
		if pendingReason, err = s.recheckQuota(ctx, tx); err == nil && pendingReason == "" {
			pendingReason, err = c.bookBestNodes(ctx, host, tx, &s)
		}
	}
	if err == nil && pendingReason != "" {
		err = r.transitionTo(ctx, host, tx, api.ReservationPending, pendingReason)
	}
	return errors.Join(err, r.scheduleTimers(ctx, host, tx))
}

// recheckQuota returns a pending reason if a new build has raised the module's requirements beyond the
// tenant's quota.
func (s *search) recheckQuota(ctx context.Context, tx pgx.Tx) (string, error) {
	now := s.quotaDemand(s.needs)
	if maps.Equal(now, s.demand) {
		return "", nil
	}
	err := checkDemand(ctx, tx, s.Wanted.Tenant, demandIncrease(now, s.demand))
	if apiErr := (*api.Error)(nil); errors.As(err, &apiErr) {
		return apiErr.Message, nil
	}
	return "", err
}

// bookBestNodes books the best available nodes, or returns the reason why none fits.
func (c *Capacity) bookBestNodes(ctx context.Context, host *extension.Context, tx pgx.Tx, s *search) (pendingReason string, err error) {
	for exact := false; ; {
		var nodes []*placement.Node
		switch {
		case !exact:
			nodes, exact, err = c.cache.getNodes(ctx, tx)
		case s.background:
			nodes, err = c.cache.getNodesSince(ctx, tx, s.searchStarted)
		default: // nodes loaded by another transaction may include bookings that it later rolls back
			nodes, err = c.cache.reloadNodes(ctx, tx)
		}
		if err != nil {
			return "", err
		}
		result := s.planInPool(nodes)
		if len(result.Chosen) > 0 {
			c.cache.release()
			if placed, err := c.tryBook(ctx, host, tx, s, nodeIDs(result.Chosen)); err != nil || placed {
				return "", err
			}
			exact = false
			continue
		}
		if !exact {
			c.cache.release()
			exact = true
			continue
		}
		placed, err := c.preemptSpots(ctx, host, tx, s, nodes)
		c.cache.release()
		if err != nil || placed {
			return "", err
		}
		return result.Unschedulable(), nil
	}
}

// tryBook locks and re-reads the chosen nodes. If they still fit, it books them and assigns the module if its
// start time has passed. It reports whether it succeeded.
func (c *Capacity) tryBook(ctx context.Context, host *extension.Context, tx pgx.Tx, s *search, chosen []string) (bool, error) {
	nodes, err := lockNodes(ctx, tx, chosen)
	if err != nil {
		return false, err
	}
	asRead := slices.Clone(nodes)
	abort := func() error {
		c.cache.updateNodes(chosen, asRead) // update the cache while the nodes are still locked
		return rollbackNodeLocks(ctx, tx)
	}
	if s.inPlace {
		for i, node := range nodes { // staying is allowed even on a node that is closed to new modules
			nodes[i] = node.Without(s.holderName(), placement.Amounts{})
			nodes[i].Closed = ""
		}
	}
	result := placement.Plan(s.request, nodes, s.options)
	if len(result.Chosen) < len(chosen) {
		return false, abort()
	}
	unsaved := s.unsaved
	err = c.writeAllocations(ctx, host, tx, s, result.Chosen)
	if err == nil && s.shouldBind(host) {
		err = c.bindModule(ctx, host, tx, s.reservation)
	}
	if rejection := asNodeRejection(err); rejection != nil {
		s.refused[rejection.node] = rejection.reason
		s.Allocations, s.unsaved = nil, unsaved
		return false, abort()
	}
	if err != nil {
		return false, err
	}
	for i, node := range nodes {
		nodes[i] = s.nodeWithBooking(node, result.Chosen, host.Clock.Now())
	}
	c.cache.updateNodes(chosen, nodes)
	return true, nil
}

// shouldBind reports whether the reservation has a module and its start time has passed.
func (r *reservation) shouldBind(host *extension.Context) bool {
	return r.Module != "" && !r.starts.After(host.Clock.Now())
}

func nodeIDs(chosen []placement.Ranked) []string {
	out := make([]string, len(chosen))
	for i, r := range chosen {
		out[i] = r.Node
	}
	return out
}

// nodeRejection reports that a chosen node cannot be used, for a reason unknown to the planner.
type nodeRejection struct{ node, reason string }

func (r *nodeRejection) Error() string { return r.node + ": " + r.reason }

func asNodeRejection(err error) *nodeRejection {
	var found *nodeRejection
	errors.As(err, &found)
	return found
}

// writeAllocations stores the reservation's allocations and bookings. It uses one batch, because other
// transactions may be waiting for the node locks.
func (c *Capacity) writeAllocations(ctx context.Context, host *extension.Context, tx pgx.Tx, s *search, chosen []placement.Ranked) error {
	batch := &pgx.Batch{}
	if !s.shouldBind(host) {
		s.setState(host.Clock.Now(), api.ReservationBooked, "")
		s.queueSave(batch)
	}
	ends := nilIfZero(s.Wanted.To)
	for _, place := range chosen {
		a := api.Allocation{ID: newID(), Node: place.Node, Resources: s.request.Resources}
		atoms := make([]int64, len(place.Atoms))
		for i, atom := range place.Atoms {
			atoms[i] = atom.ID
			a.Devices = append(a.Devices, api.Booked{Class: atom.Class, Name: atom.Name})
		}
		batch.Queue(`
INSERT INTO mesh.allocations (id, reservation, node, holder, cpu, memory, disk, whole, starts_at, ends_at) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)`,
			a.ID, s.ID, a.Node, s.holderName(), a.Resources.CPU, a.Resources.Memory, a.Resources.Disk, s.Wanted.WholeNode, s.starts, ends)
		if len(s.request.Claims) > 0 {
			batch.Queue(`INSERT INTO mesh.atoms (node, class, name) SELECT $1, '', unnest($2::text[]) ON CONFLICT (node, class, name) DO NOTHING`, a.Node, s.request.Claims)
		}
		if len(s.request.Claims)+len(atoms) > 0 {
			batch.Queue(`
INSERT INTO mesh.bookings (allocation, atom, node, holder, starts_at, ends_at)
SELECT $1, id, node, $7, $2, $3 FROM mesh.atoms WHERE node = $4 AND (id = ANY($5) OR class = '' AND name = ANY($6))`,
				a.ID, s.starts, ends, a.Node, atoms, s.request.Claims, s.holderName())
		}
		s.Allocations = append(s.Allocations, a)
	}
	if s.Module != "" {
		s.demand = s.quotaDemand(s.needs)
		batch.Queue(`UPDATE mesh.reservations SET manifest = $2, demand = $3 WHERE id = $1`, s.ID, s.needs.manifest, s.demand)
	}
	operation := "book reservation " + s.ID
	if len(s.request.Devices)+len(s.request.Claims) == 0 { // amounts were checked under the lock and cannot conflict, so queue the writes
		for _, q := range batch.QueuedQueries {
			if err := work.QueueExec(ctx, tx, operation, q.SQL, q.Arguments...); err != nil {
				return err
			}
		}
	} else {
		err := tx.SendBatch(ctx, batch).Close()
		if pgErr := (*pgconn.PgError)(nil); errors.As(err, &pgErr) && pgErr.Code == "23P01" {
			return &nodeRejection{chosen[0].Node, "booked by a concurrent request"}
		}
		if err != nil {
			return fmt.Errorf("%s: %w", operation, err)
		}
	}
	if s.shouldBind(host) {
		return nil
	}
	return errors.Join(invalidateDeviceNodes(ctx, host, tx, s.reservation), s.publishState(ctx, host, tx))
}

// nodeWithBooking returns a copy of node with the reservation booked on it.
func (s *search) nodeWithBooking(node *placement.Node, chosen []placement.Ranked, at time.Time) *placement.Node {
	updated := *node
	updated.Holds = slices.Clone(node.Holds)
	held := placement.Held{By: s.holderName(), During: s.period()}
	updated.Take(placement.Hold{Held: held, Amounts: s.request.Resources, Whole: s.Wanted.WholeNode}, !s.starts.After(at))
	updated.Claims = slices.Clip(updated.Claims)
	for _, claim := range s.request.Claims {
		updated.Claims = append(updated.Claims, placement.Claim{Name: claim, Held: held})
	}
	updated.Atoms = slices.Clone(updated.Atoms)
	for _, place := range chosen {
		for i, a := range updated.Atoms {
			if place.Node == node.ID && slices.ContainsFunc(place.Atoms, func(b placement.Atom) bool { return a.ID == b.ID }) {
				updated.Atoms[i].Held = append(slices.Clip(a.Held), held)
			}
		}
	}
	return &updated
}

// bindModule assigns the reservation's module to the booked nodes and marks the reservation as bound.
func (c *Capacity) bindModule(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	for _, a := range r.Allocations {
		as := r.assignment
		as.Module, as.Node = r.Module, a.Node
		err := inventory.Place(ctx, host, tx, as)
		if conflict := (*api.Error)(nil); errors.As(err, &conflict) && conflict.Code == api.CodeConflict {
			return &nodeRejection{a.Node, conflict.Message}
		}
		if err != nil {
			return err
		}
	}
	return r.transitionTo(ctx, host, tx, api.ReservationBound, "")
}

// invalidateDeviceNodes schedules new declarations for the nodes on which r has devices.
func invalidateDeviceNodes(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	var nodes []string
	for _, a := range r.Allocations {
		if len(a.Devices) > 0 {
			nodes = append(nodes, a.Node)
		}
	}
	return host.Work.EnqueueMany(ctx, tx, extension.ComposeKind, nodes)
}

// vacateNodes unassigns the reservation's module and frees its allocations. It saves the assignment's
// settings for the next node.
func (c *Capacity) vacateNodes(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	if r.Module == "" {
		return c.freeAllocations(ctx, host, tx, r)
	}
	for _, node := range r.nodeNames() {
		previous, err := inventory.Displace(ctx, host, tx, r.Module, node)
		if err != nil {
			return err
		}
		if previous != nil {
			r.assignment = *previous
		}
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.reservations SET assignment = $2 WHERE id = $1`, r.ID, r.assignment); err != nil {
		return fmt.Errorf("save assignment of %s: %w", r.Module, err)
	}
	return c.freeAllocations(ctx, host, tx, r)
}

// freeAllocations releases the reservation's amounts, devices and claims.
func (c *Capacity) freeAllocations(ctx context.Context, host *extension.Context, tx pgx.Tx, r *reservation) error {
	if err := recordUsage(ctx, tx, r.ID); err != nil {
		return err
	}
	allocationIDs := make([]string, len(r.Allocations))
	for i, a := range r.Allocations {
		allocationIDs[i] = a.ID
	}
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.allocations WHERE id = ANY($1)`, allocationIDs); err != nil {
		return fmt.Errorf("free allocations of reservation %s: %w", r.ID, err)
	}
	err := invalidateDeviceNodes(ctx, host, tx, r)
	r.Allocations = nil
	return err
}

// demandIncrease returns, per resource, the amount by which now exceeds before.
func demandIncrease(now, before map[string]int64) map[string]int64 {
	more := map[string]int64{}
	for resource, amount := range now {
		if amount > before[resource] {
			more[resource] = amount - before[resource]
		}
	}
	return more
}

// readPoolNodes reads the nodes of the named pool, or all nodes if name is empty. It bypasses the cache and
// takes no locks.
func (c *Capacity) readPoolNodes(ctx context.Context, tx pgx.Tx, name string) ([]*placement.Node, error) {
	nodes, err := readNodes(ctx, tx, nil)
	if err != nil || name == "" {
		return nodes, err
	}
	pool, err := readPool(ctx, tx, name)
	return pool.filterNodes(nodes), err
}
