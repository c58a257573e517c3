package capacity

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// nodeCache caches the state of all nodes. It may be stale or contain rolled-back bookings, so booking
// re-reads the chosen nodes under a lock. Cached nodes are immutable; updates replace them.
type nodeCache struct {
	mu           sync.Mutex
	nodes        []*placement.Node // sorted by ID
	readers      int               // number of callers using a returned slice; updates copy it while this is positive
	loadedAt     time.Time         // start of the last load
	loadDuration time.Duration

	surveys placement.Surveys // cached rankings of these nodes
}

const (
	// alwaysReloadLimit is the node count up to which every placement reloads the cache. At that size,
	// loading takes no longer than the rest of the placement.
	alwaysReloadLimit = 100
	// cacheTTLFactor sets the lifetime of a larger cache, as a multiple of the time it took to load.
	cacheTTLFactor = 20
)

// getNodes returns all nodes. It reloads a small or expired cache, and exact reports whether it did. The
// caller must call release after using the slice.
func (c *nodeCache) getNodes(ctx context.Context, tx pgx.Tx) (nodes []*placement.Node, exact bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock() // held while loading, so that concurrent callers share one load
	if len(c.nodes) > alwaysReloadLimit && time.Since(c.loadedAt) < cacheTTLFactor*c.loadDuration {
		return c.acquireLocked(), false, nil
	}
	if err = c.loadLocked(ctx, tx); err != nil {
		return nil, false, err
	}
	return c.acquireLocked(), true, nil
}

// getNodesSince is like getNodes, but reloads only if the last load started before notBefore.
func (c *nodeCache) getNodesSince(ctx context.Context, tx pgx.Tx, notBefore time.Time) ([]*placement.Node, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.loadedAt.Before(notBefore) {
		if err := c.loadLocked(ctx, tx); err != nil {
			return nil, err
		}
	}
	return c.acquireLocked(), nil
}

// reloadNodes is like getNodes, but always reads the nodes in tx.
func (c *nodeCache) reloadNodes(ctx context.Context, tx pgx.Tx) ([]*placement.Node, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.loadLocked(ctx, tx); err != nil {
		return nil, err
	}
	return c.acquireLocked(), nil
}

func (c *nodeCache) acquireLocked() []*placement.Node {
	c.readers++
	return c.nodes
}

func (c *nodeCache) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readers--
}

func (c *nodeCache) loadLocked(ctx context.Context, tx pgx.Tx) error {
	began := time.Now()
	nodes, err := readNodes(ctx, tx, nil)
	if err != nil {
		return err
	}
	c.nodes, c.loadedAt, c.loadDuration = nodes, began, time.Since(began)
	c.surveys.Forget()
	return nil
}

// updateNodes replaces the named nodes in the cache. A name that is missing from nodes is removed.
func (c *nodeCache) updateNodes(names []string, nodes []*placement.Node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.nodes
	if c.readers > 0 {
		all = slices.Clone(all)
	}
	byID := func(n *placement.Node, id string) int { return strings.Compare(n.ID, id) }
	for _, name := range names {
		i, known := slices.BinarySearchFunc(all, name, byID)
		if !known {
			continue
		}
		if j := slices.IndexFunc(nodes, func(n *placement.Node) bool { return n.ID == name }); j >= 0 {
			all[i] = nodes[j]
		} else {
			all = slices.Delete(all, i, i+1)
		}
	}
	c.nodes = all
}

// lockNodes locks nodes against concurrent bookings and returns their current state. The locks last until tx
// ends or rollbackNodeLocks is called.
func lockNodes(ctx context.Context, tx pgx.Tx, names []string) ([]*placement.Node, error) {
	slices.Sort(names) // a consistent lock order prevents deadlocks
	batch := &pgx.Batch{}
	batch.Queue(`SAVEPOINT held`)
	batch.Queue(`SELECT pg_advisory_xact_lock(hashtext('mesh.capacity'), hashtext(name)) FROM unnest($1::text[]) AS n (name)`, names)
	return readNodesInBatch(ctx, tx, batch, names)
}

// rollbackNodeLocks undoes everything since lockNodes and releases its locks.
func rollbackNodeLocks(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `ROLLBACK TO SAVEPOINT held`)
	return err
}

// readNodes reads the named nodes, or all nodes if names is nil.
func readNodes(ctx context.Context, tx pgx.Tx, names []string) ([]*placement.Node, error) {
	return readNodesInBatch(ctx, tx, &pgx.Batch{}, names)
}

// readNodesInBatch is like readNodes, but first runs the statements already in batch.
func readNodesInBatch(ctx context.Context, tx pgx.Tx, batch *pgx.Batch, names []string) ([]*placement.Node, error) {
	// Use different SQL for one, several and all nodes, because a cached query plan for one case is slow for
	// the others.
	var arg any = names
	condition := func(column string) string { return column + " = ANY($1)" }
	switch len(names) {
	case 0:
		condition = func(string) string { return "$1::text[] IS NULL" }
	case 1:
		arg = names[0]
		condition = func(column string) string { return column + " = $1" }
	}
	var nodes []*placement.Node
	byID := map[string]*placement.Node{}
	type placed struct{ node, module, digest, origin string }
	var modules []placed
	var digests []string
	batch.Queue(`
SELECT n.name, n.labels, n.capabilities, n.platform,
  CASE WHEN c.node IS NOT NULL THEN 'cordoned' WHEN h.node IS NULL THEN 'never heard of' WHEN h.silent THEN 'silent' ELSE '' END,
  coalesce(t.cpu, 0), coalesce(t.memory, 0), coalesce(t.disk, 0)
FROM mesh.nodes n LEFT JOIN mesh.cordoned_nodes c ON c.node = n.name LEFT JOIN mesh.node_health h ON h.node = n.name
LEFT JOIN mesh.node_capacity t ON t.node = n.name
WHERE `+condition("n.name")+` ORDER BY n.name COLLATE "C"`, arg).Query(func(rows pgx.Rows) error {
		for rows.Next() {
			n := &placement.Node{}
			if err := rows.Scan(&n.ID, &n.Labels, &n.Capabilities, &n.Platform, &n.Closed, &n.Total.CPU, &n.Total.Memory, &n.Total.Disk); err != nil {
				return err
			}
			nodes, byID[n.ID] = append(nodes, n), n
		}
		return rows.Err()
	})
	batch.Queue(`
SELECT a.node, a.module, coalesce(a.pinned, m.digest, ''), a.origin FROM mesh.assignments a LEFT JOIN mesh.manifests m ON m.module = a.module
WHERE `+condition("a.node")+` ORDER BY a.node, a.module`, arg).Query(func(rows pgx.Rows) error {
		for rows.Next() {
			var p placed
			if err := rows.Scan(&p.node, &p.module, &p.digest, &p.origin); err != nil {
				return err
			}
			modules, digests = append(modules, p), append(digests, p.digest)
		}
		return rows.Err()
	})
	// Sum the active, open-ended allocations in SQL, because a node may have a thousand of them. Cap the sums
	// so that later additions cannot overflow int64.
	const openEnded = `NOT whole AND ends_at IS NULL AND starts_at <= mesh.mesh_now()`
	batch.Queue(`
SELECT node, '' AS reservation, '' AS holder, least(sum(cpu), 1::bigint << 60)::bigint, least(sum(memory), 1::bigint << 60)::bigint, least(sum(disk), 1::bigint << 60)::bigint, false, min(starts_at), NULL, true
FROM mesh.allocations WHERE `+condition("node")+` AND `+openEnded+` GROUP BY node
UNION ALL SELECT node, reservation, holder, cpu, memory, disk, whole, starts_at, ends_at, starts_at <= mesh.mesh_now()
FROM mesh.allocations WHERE `+condition("node")+` AND NOT (`+openEnded+`) ORDER BY node, reservation`, arg).Query(func(rows pgx.Rows) error {
		for rows.Next() {
			var node string
			var h placement.Hold
			var ends *time.Time
			var began bool
			if err := rows.Scan(&node, nil, &h.By, &h.Amounts.CPU, &h.Amounts.Memory, &h.Amounts.Disk, &h.Whole, &h.During.From, &ends, &began); err != nil {
				return err
			}
			h.During.To = zeroIfNil(ends)
			if n := byID[node]; n != nil {
				n.Take(h, began)
			}
		}
		return rows.Err()
	})
	held := map[int64][]placement.Held{}
	batch.Queue(`SELECT atom, holder, starts_at, ends_at FROM mesh.bookings WHERE `+condition("node")+` ORDER BY atom, starts_at`, arg).Query(func(rows pgx.Rows) error {
		for rows.Next() {
			var atom int64
			var h placement.Held
			var ends *time.Time
			if err := rows.Scan(&atom, &h.By, &h.During.From, &ends); err != nil {
				return err
			}
			h.During.To = zeroIfNil(ends)
			held[atom] = append(held[atom], h)
		}
		return rows.Err()
	})
	batch.Queue(`
SELECT node, id, class, name, nullif(attributes, '{}'), nullif(links, '{}'), sharing FROM mesh.atoms WHERE gone_at IS NULL AND `+condition("node")+` ORDER BY node, id`, arg).Query(func(rows pgx.Rows) error {
		for rows.Next() {
			var node string
			var a placement.Atom
			if err := rows.Scan(&node, &a.ID, &a.Class, &a.Name, &a.Attributes, &a.Links, &a.Sharing); err != nil {
				return err
			}
			a.Held = held[a.ID]
			if n := byID[node]; n != nil && a.Class != "" {
				n.Atoms = append(n.Atoms, a)
			} else if n != nil { // an atom without a class is a claim; add one entry per booking
				for _, h := range a.Held {
					n.Claims = append(n.Claims, placement.Claim{Name: a.Name, Held: h})
				}
			}
		}
		return rows.Err()
	})
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return nil, fmt.Errorf("read node capacity: %w", err)
	}
	documents, err := inventory.Documents(ctx, tx, digests)
	if err != nil {
		return nil, err
	}
	for _, p := range modules {
		n := byID[p.node]
		if n == nil {
			continue
		}
		var needs requirements // zero if the module has not been built
		if document, built := documents[p.digest]; built {
			needs = manifestRequirements(p.digest, document)
		}
		if p.origin != inventory.OriginPlacer { // placed modules are already counted through their reservations
			n.Used = n.Used.Plus(needs.amounts)
		}
		for _, claim := range append([]string{""}, needs.claims...) { // the unnamed claim records that the module is on the node
			n.Claims = append(n.Claims, placement.Claim{Name: claim, Held: placement.Held{By: p.module}})
		}
	}
	return nodes, nil
}
