package capacity

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

const lockNodesSQL = `SELECT pg_advisory_xact_lock(hashtext('mesh.capacity'), hashtext(name)) FROM unnest($1::text[]) AS n (name)`

// lockNodes locks nodes against concurrent bookings and returns their current state. The locks last until tx
// ends or rollbackNodeLocks is called.
func lockNodes(ctx context.Context, tx pgx.Tx, names []string) ([]*placement.Node, error) {
	slices.Sort(names) // a consistent lock order prevents deadlocks
	batch := &pgx.Batch{}
	batch.Queue(`SAVEPOINT held`)
	batch.Queue(lockNodesSQL, names)
	return sendBatchAndReadNodes(ctx, tx, batch, names)
}

// rollbackNodeLocks rolls tx back to the savepoint that lockNodes created, which releases the node locks.
func rollbackNodeLocks(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `ROLLBACK TO SAVEPOINT held`)
	return err
}

// readNodes reads the named nodes, or all nodes if names is nil.
func readNodes(ctx context.Context, tx pgx.Tx, names []string) ([]*placement.Node, error) {
	return sendBatchAndReadNodes(ctx, tx, &pgx.Batch{}, names)
}

// sendBatchAndReadNodes runs the SQL statements in batch and then reads the nodes, as readNodes does. Sending
// the queries together saves a round trip.
func sendBatchAndReadNodes(ctx context.Context, tx pgx.Tx, batch *pgx.Batch, names []string) ([]*placement.Node, error) {
	r := nodeReader{batch: batch, names: names, byName: map[string]*placement.Node{}, bookings: map[int64][]placement.Held{}}
	r.queueNodesQuery()
	r.addAssignmentsQueryToBatch()
	r.queueAllocationsQuery()
	r.queueDeviceBookingsQuery()
	r.queueDevicesAndClaimsQuery()
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return nil, fmt.Errorf("read node capacity: %w", err)
	}
	for _, n := range r.nodes {
		markDevicesOnSameGPUAsBooked(n.Atoms, r.bookings)
	}
	return r.nodes, r.addAssignedModules(ctx, tx)
}

// nodeReader builds [placement.Node] values from a batch of queries. The first query lists the nodes, and the
// later queries add their bookings. Rows for a node that joined after the first query are ignored.
type nodeReader struct {
	batch *pgx.Batch
	names []string

	nodes    []*placement.Node
	byName   map[string]*placement.Node
	modules  []assignedModule
	bookings map[int64][]placement.Held // keyed by the ID of the booked device, port or role
}

type assignedModule struct {
	node, module, digest, origin string
	// wanted holds the amounts that the module's reservation names. It is nil if the module is not part of [placement.Node.Used].
	wanted *placement.Amounts
	counts map[string]int // see [api.ContainerCounts.Copies]
}

// nodeFilterSQL returns a SQL condition that restricts column to the requested nodes. Selecting one node,
// several nodes or all nodes uses different SQL, so that each case gets its own cached query plan. No single
// plan is fast for all three.
func (r *nodeReader) nodeFilterSQL(column string) string {
	switch len(r.names) {
	case 0:
		return "$1::text[] IS NULL"
	case 1:
		return column + " = $1"
	}
	return column + " = ANY($1)"
}

// queueQuery adds a query to the pgx batch and arranges for scan to be called on each result row. The query
// receives the requested node names as $1 (see nodeFilterSQL).
func (r *nodeReader) queueQuery(sql string, scan func(pgx.Row) error) {
	var arg any = r.names
	if len(r.names) == 1 {
		arg = r.names[0]
	}
	r.batch.Queue(sql, arg).Query(func(rows pgx.Rows) error {
		for rows.Next() {
			if err := scan(rows); err != nil {
				return err
			}
		}
		return rows.Err()
	})
}

func (r *nodeReader) queueNodesQuery() {
	r.queueQuery(`
SELECT n.name, n.labels, n.capabilities, n.platform,
  CASE WHEN c.node IS NOT NULL THEN 'cordoned' WHEN h.node IS NULL THEN 'never heard of' WHEN h.silent THEN 'silent'
    WHEN n.protocol < `+strconv.Itoa(schema.Protocol)+` THEN 'outdated host' ELSE '' END,
  coalesce(t.cpu, 0), coalesce(t.memory, 0), coalesce(t.disk, 0)
FROM mesh.nodes n LEFT JOIN mesh.cordoned_nodes c ON c.node = n.name LEFT JOIN mesh.node_health h ON h.node = n.name
LEFT JOIN mesh.node_capacity t ON t.node = n.name
WHERE `+r.nodeFilterSQL("n.name")+` ORDER BY n.name COLLATE "C"`, func(row pgx.Row) error {
		n := &placement.Node{}
		err := row.Scan(&n.ID, &n.Labels, &n.Capabilities, &n.Platform, &n.Closed, &n.Total.CPU, &n.Total.Memory, &n.Total.Disk)
		r.nodes, r.byName[n.ID] = append(r.nodes, n), n
		return err
	})
}

func (r *nodeReader) addAssignmentsQueryToBatch() {
	r.queueQuery(`
SELECT a.node, a.module, coalesce(a.pinned, m.digest, ''), a.origin, CASE WHEN a.origin <> 'placer' THEN '{}' ELSE (
  SELECT coalesce(r.wanted->'resources', '{}') FROM mesh.allocations l JOIN mesh.reservations r ON r.id = l.reservation
  WHERE l.node = a.node AND l.holder = a.module AND l.ends_at IS NULL AND NOT l.whole LIMIT 1) END, `+inventory.CountsSQL("a.module")+`->'copies'
FROM mesh.assignments a LEFT JOIN mesh.manifests m ON m.module = a.module
WHERE `+r.nodeFilterSQL("a.node")+` ORDER BY a.node, a.module`, func(row pgx.Row) error {
		var m assignedModule
		err := row.Scan(&m.node, &m.module, &m.digest, &m.origin, &m.wanted, &m.counts)
		r.modules = append(r.modules, m)
		return err
	})
}

// queueAllocationsQuery adds a query to the batch that reads each node's reserved capacity.
//
// A node may have a thousand active allocations with no end time, so the query sums those into one row. It
// caps each sum so that adding to it later cannot overflow int64.
func (r *nodeReader) queueAllocationsQuery() {
	const openEnded = `NOT whole AND ends_at IS NULL AND starts_at <= mesh.mesh_now()`
	r.queueQuery(`
SELECT node, '' AS reservation, '' AS holder, least(sum(cpu), 1::bigint << 60)::bigint, least(sum(memory), 1::bigint << 60)::bigint,
  least(sum(disk), 1::bigint << 60)::bigint, false, min(starts_at), NULL, true
FROM mesh.allocations WHERE `+r.nodeFilterSQL("node")+` AND `+openEnded+` GROUP BY node
UNION ALL SELECT node, reservation, holder, cpu, memory, disk, whole, starts_at, ends_at, starts_at <= mesh.mesh_now()
FROM mesh.allocations WHERE `+r.nodeFilterSQL("node")+` AND NOT (`+openEnded+`) ORDER BY node, reservation`, func(row pgx.Row) error {
		var node string
		var h placement.Hold
		var ends *time.Time
		var started bool
		err := row.Scan(&node, nil, &h.By, &h.Amounts.CPU, &h.Amounts.Memory, &h.Amounts.Disk, &h.Whole, &h.During.From, &ends, &started)
		h.During.To = zeroIfNil(ends)
		if n := r.byName[node]; n != nil {
			n.Take(h, started)
		}
		return err
	})
}

func (r *nodeReader) queueDeviceBookingsQuery() {
	r.queueQuery(`
SELECT atom, holder, starts_at, ends_at FROM mesh.bookings
WHERE `+r.nodeFilterSQL("node")+` ORDER BY atom, starts_at`, func(row pgx.Row) error {
		var atom int64
		var h placement.Held
		var ends *time.Time
		err := row.Scan(&atom, &h.By, &h.During.From, &ends)
		h.During.To = zeroIfNil(ends)
		r.bookings[atom] = append(r.bookings[atom], h)
		return err
	})
}

func (r *nodeReader) queueDevicesAndClaimsQuery() {
	r.queueQuery(`
SELECT node, id, class, name, nullif(attributes, '{}'), nullif(links, '{}'), sharing,
  CASE WHEN attributes ? 'pci' THEN
    EXISTS (SELECT FROM mesh.mig_changes c WHERE c.node = a.node AND c.gpu = lower(attributes ->> 'pci') AND c.state <> 'failed') ELSE false END
FROM mesh.atoms a WHERE gone_at IS NULL AND `+r.nodeFilterSQL("node")+` ORDER BY node, id`, func(row pgx.Row) error {
		var node string
		var a placement.Atom
		var changing bool
		err := row.Scan(&node, &a.ID, &a.Class, &a.Name, &a.Attributes, &a.Links, &a.Sharing, &changing)
		n := r.byName[node]
		if err != nil || n == nil {
			return err
		}
		a.Held = r.bookings[a.ID]
		if a.Class != "" {
			blockForMIG(n, &a, changing)
			n.Atoms = append(n.Atoms, a)
			return nil
		}
		for _, h := range a.Held { // a row without a device class is a claimed port or role
			n.Claims = append(n.Claims, placement.Claim{Name: a.Name, Held: h})
		}
		return nil
	})
}

// addAssignedModules adds each assigned module's CPU, memory and claims to its node's usage.
func (r *nodeReader) addAssignedModules(ctx context.Context, tx pgx.Tx) error {
	digests := make([]string, len(r.modules))
	for i, m := range r.modules {
		digests[i] = m.digest
	}
	documents, err := inventory.Documents(ctx, tx, digests)
	if err != nil {
		return err
	}
	byDigest := map[string]requirements{}
	for digest, document := range documents {
		byDigest[digest] = manifestRequirements(digest, document, nil)
	}
	for _, m := range r.modules {
		n := r.byName[m.node]
		if n == nil {
			continue
		}
		needs := byDigest[m.digest] // zero if the module has not been built
		if len(m.counts) > 0 {
			needs = manifestRequirements(m.digest, documents[m.digest], m.counts)
		}
		if m.origin != inventory.OriginPlacer { // modules placed by the scheduler are already counted through their reservations
			n.Used = n.Used.Plus(needs.amounts)
		}
		if m.wanted != nil && needs.assumed != (placement.Amounts{}) {
			n.Assumed = append(n.Assumed, placement.Assumption{By: m.module, Amounts: needs.assumedUnless(*m.wanted)})
		}
		for _, claim := range append([]string{""}, needs.claims...) { // the extra "" claim marks the node as in use, so that it cannot be reserved whole
			n.Claims = append(n.Claims, placement.Claim{Name: claim, By: m.module})
		}
	}
	return nil
}
