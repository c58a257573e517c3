package work

import (
	"context"
	_ "embed"
	"fmt"
	"hash/fnv"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

var (
	//go:embed sql/worker_beat.sql
	workerBeatSQL string
	//go:embed sql/worker_live.sql
	workerLiveSQL string
	//go:embed sql/worker_delete.sql
	workerDeleteSQL string
)

// workerLeases tracks the leases of one worker and renews them with heartbeats.
type workerLeases struct {
	pool       *store.Pool
	leases     *Leases
	id         string // primary key in mesh.workers
	role       string
	sharded    bool     // the worker has per-node or per-pool reconcilers, so it needs leases on queue shards
	singletons []string // names of the leases that this worker competes for, one per unsharded reconciler
	ttl        time.Duration

	mu   sync.Mutex
	held map[string]*heldLease
}

// heldLease is a lease that this worker holds. Its context is cancelled when the lease is lost or released.
type heldLease struct {
	epoch  int64
	until  time.Time // estimated time at which the lease expires; only the expiry in the database is authoritative
	ctx    context.Context
	cancel context.CancelFunc
}

// shardLeaseName returns the name of the lease on one queue shard for workers of the given role.
func shardLeaseName(role string, shard int) string {
	if role == RoleControllers {
		return "shard:" + strconv.Itoa(shard)
	}
	return role + "/shard:" + strconv.Itoa(shard)
}

func singletonLeaseName(name string) string { return "singleton:" + name }

// heartbeat marks the worker as alive, which renews all its leases. It then releases the queue shards that
// now belong to other workers, and acquires the free shards that belong to this worker. If no shard moves, it
// writes only one row.
func (m *workerLeases) heartbeat(ctx context.Context) error {
	until := time.Now().Add(m.ttl)
	if _, err := m.pool.Exec(ctx, workerBeatSQL, m.id, m.role, m.sharded, m.ttl); err != nil {
		return fmt.Errorf("record heartbeat for worker %s: %w", m.id, err)
	}
	if _, err := m.pool.Exec(ctx, workerDeleteSQL, ""); err != nil {
		return fmt.Errorf("delete database records of dead workers: %w", err)
	}
	wanted, err := m.desiredLeases(ctx)
	if err != nil {
		return err
	}
	held, err := m.leases.readWorkerLeaseEpochs(ctx, m.id)
	if err != nil {
		return err
	}
	surplus, missing := m.syncLeases(held, wanted, until)
	if err := m.leases.releaseLeases(ctx, surplus); err != nil {
		return err
	}
	taken, err := m.leases.acquireFreeLeases(ctx, missing, m.ttl, &m.id)
	if err != nil {
		return err
	}
	m.recordAcquiredLeases(taken, until)
	return nil
}

// desiredLeases returns the leases that this worker should hold, given the live workers.
func (m *workerLeases) desiredLeases(ctx context.Context) ([]string, error) {
	wanted := append([]string(nil), m.singletons...)
	if !m.sharded {
		return wanted, nil
	}
	live, err := store.Rows(ctx, m.pool, pgx.RowTo[string], "list live workers", workerLiveSQL, m.role)
	if err != nil {
		return nil, err
	}
	for shard := range Shards {
		if Owner(live, shard) == m.id {
			wanted = append(wanted, shardLeaseName(m.role, shard))
		}
	}
	return wanted, nil
}

// eligibleLeaseNames returns the names of all leases that this worker may acquire: singleton leases first,
// then shard leases.
func (m *workerLeases) eligibleLeaseNames() []string {
	names := append([]string(nil), m.singletons...)
	if m.sharded {
		for shard := range Shards {
			names = append(names, shardLeaseName(m.role, shard))
		}
	}
	return names
}

// syncLeases extends the in-memory leases that the worker both holds and wants, and drops the rest. dbEpochs
// lists the held leases, as read from the database. The result lists the leases that the caller must release
// and acquire in the database.
func (m *workerLeases) syncLeases(dbEpochs map[string]int64, desired []string, until time.Time) (toRelease map[string]int64, toAcquire []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	toRelease = maps.Clone(dbEpochs)
	renewed := map[string]bool{}
	for _, name := range desired {
		delete(toRelease, name)
		epoch, ours := dbEpochs[name]
		if h, known := m.held[name]; ours && known && h.epoch == epoch {
			h.until, renewed[name] = until, true
		} else {
			toAcquire = append(toAcquire, name)
		}
	}
	for name, h := range m.held {
		if !renewed[name] {
			h.cancel()
			delete(m.held, name)
		}
	}
	return toRelease, toAcquire
}

func (m *workerLeases) recordAcquiredLeases(taken map[string]int64, until time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, epoch := range taken {
		ctx, cancel := context.WithCancel(context.Background())
		m.held[name] = &heldLease{epoch: epoch, until: until, ctx: ctx, cancel: cancel}
	}
}

func (m *workerLeases) epochsByLease() map[string]int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	epochs := make(map[string]int64, len(m.held))
	for name, h := range m.held {
		epochs[name] = h.epoch
	}
	return epochs
}

// activeLease returns the named lease if this worker holds it and it has not expired.
func (m *workerLeases) activeLease(name string) (*heldLease, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h, ok := m.held[name]
	if !ok || time.Now().After(h.until) {
		return nil, false
	}
	return h, true
}

// leasesByShard has the lease that covers each queue shard, or nil if the worker does not hold it.
type leasesByShard [Shards]*heldLease

// shards returns the shards that have a lease, in order.
func (held *leasesByShard) shards() []int16 {
	shards := make([]int16, 0, Shards)
	for shard, h := range held {
		if h != nil {
			shards = append(shards, int16(shard))
		}
	}
	return shards
}

// leasesFor returns the unexpired leases that let this worker run a reconciler. If the reconciler is not sharded, one
// lease covers every shard. Each reconciler calls this for each poll, so it must allocate little.
func (m *workerLeases) leasesFor(l *reconcilerState) *leasesByShard {
	if l.ShardBy != ShardNone {
		return m.activeShardLeases()
	}
	var held leasesByShard
	if h, ok := m.activeLease(singletonLeaseName(l.Name)); ok {
		for shard := range held {
			held[shard] = h
		}
	}
	return &held
}

// activeShardLeases returns the unexpired leases on queue shards.
func (m *workerLeases) activeShardLeases() *leasesByShard {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	var held leasesByShard
	for shard := range held {
		if h := m.held[shardLeaseName(m.role, shard)]; h != nil && !now.After(h.until) {
			held[shard] = h
		}
	}
	return &held
}

// heldShards returns the shards that this worker holds, in order.
func (m *workerLeases) heldShards() []int16 { return m.activeShardLeases().shards() }

// dropLease removes a lease from this worker's in-memory set without waiting for the next heartbeat. Call it
// on discovering that another worker holds the lease.
func (m *workerLeases) dropLease(name string, h *heldLease) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held[name] == h {
		h.cancel()
		delete(m.held, name)
	}
}

// deregister releases all leases and deletes the worker's row, so that other workers can take over without
// waiting for the leases to expire.
func (m *workerLeases) deregister(ctx context.Context) error {
	surplus, _ := m.syncLeases(m.epochsByLease(), nil, time.Time{})
	if err := m.leases.releaseLeases(ctx, surplus); err != nil {
		return err
	}
	return store.Exec(ctx, m.pool, "deregister worker "+m.id, workerDeleteSQL, m.id)
}

// Owner uses rendezvous hashing to choose the worker for a queue shard. It returns "" if there are no
// workers. Adding or removing a worker moves only that worker's shards.
func Owner(workers []string, shard int) string {
	var owner string
	var best uint64
	for _, worker := range workers {
		h := fnv.New64a()
		h.Write([]byte(worker))
		h.Write([]byte{0, byte(shard)})
		rank := mixHashBits(h.Sum64())
		if owner == "" || rank > best || (rank == best && worker < owner) {
			owner, best = worker, rank
		}
	}
	return owner
}

// mixHashBits scrambles an FNV hash with the MurmurHash3 finaliser. Without it, inputs that differ only in
// their last byte would have similar hashes.
func mixHashBits(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
