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

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// placementAttempt holds the state of one attempt to place a reservation.
type placementAttempt struct {
	*reservation
	needs   requirements
	pool    pool
	request placement.Request
	options placement.Options
	refused map[string]string // nodes to avoid, with the reason
	inPlace bool              // the reservation is being rebooked on its current nodes
	// previous has the allocations that a reservation gave up to be rebooked in place.
	previous []api.Allocation
}

// newPlacementAttempt loads the data needed to choose nodes for r. A non-empty pendingReason explains why r
// cannot be placed yet.
func (c *Capacity) newPlacementAttempt(ctx context.Context, tx pgx.Tx, r *reservation) (s placementAttempt, pendingReason string, err error) {
	s = placementAttempt{reservation: r, refused: map[string]string{}}
	if s.needs, pendingReason, err = loadRequirements(ctx, tx, r.Module, r.assignment.At); err != nil || pendingReason != "" {
		return s, pendingReason, err
	}
	if r.loadedPool != nil {
		s.pool = *r.loadedPool
	} else if s.pool, err = readPool(ctx, tx, poolNameOrDefault(r.Wanted)); err != nil {
		return s, "", err
	}
	peers, err := nodesWithSameModule(ctx, tx, r)
	if err != nil {
		return s, "", err
	}
	s.request = r.placementRequest(s.needs, peers)
	if err := s.limitToHomes(ctx, tx); err != nil {
		return s, "", err
	}
	s.options = placement.Options{
		Plugins: c.plugins, Weights: c.config.Weights, TopN: c.config.TopN, Seed: uint64(r.seed), Avoid: s.refused, Surveys: &c.cache.surveys,
	}
	s.options.Cached, err = nodesWithImages(ctx, tx, s.request.Images)
	return s, "", err
}

// chooseNodesInPool runs [placement.Plan] on the nodes that belong to the reservation's pool.
func (s *placementAttempt) chooseNodesInPool(all []*placement.Node) placement.Result {
	return placement.Plan(s.request, s.pool.filterNodes(all), s.options)
}

// allowCurrentNodes lets the reservation's current nodes be chosen again. They are normally excluded because
// they already have the module.
func (s *placementAttempt) allowCurrentNodes() {
	here := s.nodeNames()
	s.request.Peers = slices.DeleteFunc(s.request.Peers, func(node string) bool { return slices.Contains(here, node) })
}

// nodesWithReservationReleased returns the nodes as they would be if the reservation were released.
func (s *placementAttempt) nodesWithReservationReleased(all []*placement.Node) []*placement.Node {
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

// nodesWithSameModule returns the nodes where the reservation's module is assigned or has another reservation.
func nodesWithSameModule(ctx context.Context, tx pgx.Tx, r *reservation) ([]string, error) {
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
	if err != nil {
		return nil, err
	}
	cached := make(map[string]bool, len(nodes))
	for _, node := range nodes {
		cached[node] = true
	}
	return cached, nil
}

// queryStrings runs a query that returns one text column.
func queryStrings(ctx context.Context, tx pgx.Tx, sql string, args ...any) ([]string, error) {
	return store.Rows(ctx, tx, pgx.RowTo[string], "list nodes, pools or reservations", sql, args...)
}

// placeReservation books nodes for r, or marks it pending with a reason. excludedNodes maps each node that
// must not be chosen to an explanation. If r has a module, the caller must hold the assignments lock.
func (c *Capacity) placeReservation(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation, excludedNodes map[string]string) error {
	s, pendingReason, err := c.newPlacementAttempt(ctx, tx, r)
	if err == nil && pendingReason == "" {
		maps.Copy(s.refused, excludedNodes)
		if pendingReason, err = s.describeQuotaExcess(ctx, tx); err == nil && pendingReason == "" {
			pendingReason, err = c.bookBestNodes(ctx, ext, tx, &s)
		}
	}
	if err == nil && pendingReason != "" {
		err = r.transitionTo(ctx, ext, tx, api.ReservationPending, pendingReason)
	}
	return errors.Join(err, r.scheduleTimers(ctx, ext, tx))
}

// describeQuotaExcess returns a message if the reservation would now exceed its tenant's quota, and ""
// otherwise. This can happen when a new build of the module needs more capacity than was first reserved.
func (s *placementAttempt) describeQuotaExcess(ctx context.Context, tx pgx.Tx) (string, error) {
	current := s.quotaDemand(s.needs)
	if maps.Equal(current, s.demand) {
		return "", nil
	}
	err := checkDemandWithinQuota(ctx, tx, s.Wanted.Tenant, demandIncrease(current, s.demand))
	if apiErr := (*api.Error)(nil); errors.As(err, &apiErr) {
		return apiErr.Message, nil
	}
	return "", err
}

// bookBestNodes books the best available nodes, or returns the reason why none fits.
func (c *Capacity) bookBestNodes(ctx context.Context, ext *extension.Context, tx pgx.Tx, s *placementAttempt) (pendingReason string, err error) {
	for exact := s.predictable; ; {
		var nodes []*placement.Node
		switch {
		case !exact:
			nodes, exact, err = c.cache.getNodes(ctx, tx)
		case s.background:
			nodes, err = c.cache.getNodesReloadingIfStale(ctx, tx, s.searchStarted)
		default: // bypass the cached nodes: they may include another transaction's uncommitted bookings
			nodes, err = c.cache.reloadNodes(ctx, tx)
		}
		if err != nil {
			return "", err
		}
		result := s.chooseNodesInPool(nodes)
		if len(result.Chosen) > 0 {
			c.cache.doneReading()
			if placed, err := c.tryBookNodes(ctx, ext, tx, s, nodeIDs(result.Chosen)); err != nil || placed {
				return "", err
			}
			exact = false
			continue
		}
		if !exact {
			c.cache.doneReading()
			exact = true
			continue
		}
		placed, err := c.preemptSpotReservations(ctx, ext, tx, s, nodes)
		c.cache.doneReading()
		if err != nil || placed {
			return "", err
		}
		return result.Unschedulable(), nil
	}
}

// tryBookNodes books the chosen nodes for a reservation and reports whether it succeeded. It first locks and
// re-reads the nodes, to check that the reservation still fits. If the reservation's start time has passed,
// its module is also assigned to the nodes.
func (c *Capacity) tryBookNodes(ctx context.Context, ext *extension.Context, tx pgx.Tx, s *placementAttempt, chosen []string) (bool, error) {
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
		for i, node := range nodes { // a reservation may stay on its current node even if that node is cordoned or silent
			nodes[i] = node.Without(s.holderName(), placement.Amounts{})
			nodes[i].Closed = ""
			unblockOwnDevices(nodes[i], s.previous)
		}
	}
	result := placement.Plan(s.request, nodes, s.options)
	if len(result.Chosen) < len(chosen) {
		return false, abort()
	}
	unsaved := s.unsaved
	err = c.writeAllocations(ctx, ext, tx, s, result.Chosen)
	if err == nil && s.shouldAssignModuleNow(ext) {
		err = c.assignModuleToBookedNodes(ctx, ext, tx, s.reservation)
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
		nodes[i] = s.copyNodeWithReservation(node, result.Chosen, ext.Clock.Now())
	}
	c.cache.updateNodes(chosen, nodes)
	return true, nil
}

// shouldAssignModuleNow reports whether the reservation has a module and its start time has passed.
func (r *reservation) shouldAssignModuleNow(ext *extension.Context) bool {
	return r.Module != "" && !r.starts.After(ext.Clock.Now())
}

func nodeIDs(chosen []placement.Ranked) []string {
	out := make([]string, len(chosen))
	for i, r := range chosen {
		out[i] = r.Node
	}
	return out
}

// nodeRejection reports that a node chosen by [placement.Plan] turned out to be unusable, for example because
// a concurrent request booked its device.
type nodeRejection struct{ node, reason string }

func (r *nodeRejection) Error() string { return r.node + ": " + r.reason }

func asNodeRejection(err error) *nodeRejection {
	var found *nodeRejection
	errors.As(err, &found)
	return found
}

// writeAllocations stores the capacity, devices and claims that the reservation takes on each chosen node. It
// uses a single round trip, because other transactions may be waiting for the node locks.
func (c *Capacity) writeAllocations(ctx context.Context, ext *extension.Context, tx pgx.Tx, s *placementAttempt, chosen []placement.Ranked) error {
	batch := &pgx.Batch{}
	if !s.shouldAssignModuleNow(ext) {
		s.setState(ext.Clock.Now(), api.ReservationBooked, "")
		s.queueInsertOrUpdate(batch)
	}
	ends := nilIfZero(s.Wanted.To)
	for _, place := range chosen {
		a := api.Allocation{ID: newRandomID(), Node: place.Node, Resources: s.request.Resources}
		atoms := make([]int64, len(place.Atoms))
		for i, atom := range place.Atoms {
			atoms[i] = atom.ID
			a.Devices = append(a.Devices, api.Booked{Class: atom.Class, Name: atom.Name})
		}
		batch.Queue(`
INSERT INTO mesh.allocations (id, reservation, node, holder, cpu, memory, disk, whole, starts_at, ends_at) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10)`,
			a.ID, s.ID, a.Node, s.holderName(), a.Resources.CPU, a.Resources.Memory, a.Resources.Disk, s.Wanted.WholeNode, s.starts, ends)
		if len(s.request.Claims) > 0 {
			batch.Queue(`INSERT INTO mesh.atoms (node, class, name) SELECT $1, '', unnest($2::text[]) ON CONFLICT (node, class, name) DO NOTHING`,
				a.Node, s.request.Claims)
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
	if len(s.request.Devices)+len(s.request.Claims) == 0 { // only bookings of devices and claims can conflict, so these writes can wait for the next query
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
	if s.shouldAssignModuleNow(ext) {
		return nil
	}
	return errors.Join(recomposeNodesWithReservedDevices(ctx, ext, tx, s.reservation), s.publishStateEvent(ctx, ext, tx))
}

// copyNodeWithReservation returns a copy of node in which the reservation's capacity, claims and chosen
// devices are marked as taken.
func (s *placementAttempt) copyNodeWithReservation(node *placement.Node, chosen []placement.Ranked, at time.Time) *placement.Node {
	updated := *node
	updated.Holds = slices.Clone(node.Holds)
	held := placement.Held{By: s.holderName(), During: s.period()}
	updated.Take(placement.Hold{Held: held, Amounts: s.request.Resources, Whole: s.Wanted.WholeNode}, !s.starts.After(at))
	if len(updated.Holds) == len(node.Holds) && s.request.Assumed != (placement.Amounts{}) { // the booking is part of Used
		updated.Assumed = append(slices.Clip(node.Assumed), placement.Assumption{By: held.By, Amounts: s.request.Assumed})
	}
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

// assignModuleToBookedNodes assigns the reservation's module to the booked nodes and marks the reservation as bound.
func (c *Capacity) assignModuleToBookedNodes(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	for _, a := range r.Allocations {
		if err := r.recordOwner(ctx, tx, a.Node); err != nil {
			return err
		}
		as := r.assignment
		as.Module, as.Node = r.Module, a.Node
		err := inventory.Place(ctx, ext, tx, as)
		if conflict := (*api.Error)(nil); errors.As(err, &conflict) && conflict.Code == api.CodeConflict {
			return &nodeRejection{a.Node, conflict.Message}
		}
		if err != nil {
			return err
		}
	}
	return r.transitionTo(ctx, ext, tx, api.ReservationBound, "")
}

// recomposeNodesWithReservedDevices schedules new declarations for the nodes on which r has devices.
func recomposeNodesWithReservedDevices(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	var nodes []string
	for _, a := range r.Allocations {
		if len(a.Devices) > 0 {
			nodes = append(nodes, a.Node)
		}
	}
	return ext.Work.EnqueueMany(ctx, tx, extension.ComposeKind, nodes)
}

// vacateNodes unassigns the reservation's module and frees the reserved capacity. It stores the assignment's
// settings in the reservation, so that they are reused if the module is placed again.
func (c *Capacity) vacateNodes(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	if r.Module == "" {
		return c.freeAllocations(ctx, ext, tx, r)
	}
	for _, node := range r.nodeNames() {
		previous, err := inventory.Displace(ctx, ext, tx, r.Module, node)
		if err != nil {
			return err
		}
		if previous != nil {
			r.assignment = *previous
		}
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.reservations SET assignment = $2 WHERE id = $1`, r.ID, r.assignment); err != nil {
		return fmt.Errorf("save the settings for module %s in its reservation: %w", r.Module, err)
	}
	return c.freeAllocations(ctx, ext, tx, r)
}

// freeAllocations releases the CPU, memory, disk, devices and claims that the reservation holds.
func (c *Capacity) freeAllocations(ctx context.Context, ext *extension.Context, tx pgx.Tx, r *reservation) error {
	if err := recordUsage(ctx, tx, r.ID); err != nil {
		return err
	}
	allocationIDs := make([]string, len(r.Allocations))
	for i, a := range r.Allocations {
		allocationIDs[i] = a.ID
	}
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.allocations WHERE id = ANY($1)`, allocationIDs); err != nil {
		return fmt.Errorf("free the capacity held by reservation %s: %w", r.ID, err)
	}
	err := recomposeNodesWithReservedDevices(ctx, ext, tx, r)
	r.Allocations = nil
	return err
}

// demandIncrease returns newDemand minus oldDemand for each resource, such as CPU. It omits resources whose
// demand did not grow.
func demandIncrease(newDemand, oldDemand map[string]int64) map[string]int64 {
	more := map[string]int64{}
	for resource, amount := range newDemand {
		if amount > oldDemand[resource] {
			more[resource] = amount - oldDemand[resource]
		}
	}
	return more
}

// readPoolNodes reads the nodes of the named pool, or all nodes if name is empty. It bypasses the cache and
// takes no locks.
func readPoolNodes(ctx context.Context, tx pgx.Tx, name string) ([]*placement.Node, error) {
	nodes, err := readNodes(ctx, tx, nil)
	if err != nil || name == "" {
		return nodes, err
	}
	pool, err := readPool(ctx, tx, name)
	return pool.filterNodes(nodes), err
}
