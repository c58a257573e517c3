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

// membership tracks the leases of one worker and renews them with heartbeats.
type membership struct {
	pool       *store.Pool
	leases     *Leases
	id         string // primary key in mesh.workers
	role       string
	sharded    bool     // whether the worker is eligible for shards
	singletons []string // leases of unsharded reconcilers that it competes for
	ttl        time.Duration

	mu   sync.Mutex
	held map[string]*heldLease
}

// heldLease is a lease that this worker holds. Its context is cancelled when the lease is lost or released.
type heldLease struct {
	epoch  int64
	until  time.Time // local estimate of the expiry; only avoids wasted work, since fencing is authoritative
	ctx    context.Context
	cancel context.CancelFunc
}

// shardLease returns the lease name for a role's shard.
func shardLease(role string, shard int) string {
	if role == RoleControllers {
		return "shard:" + strconv.Itoa(shard)
	}
	return role + "/shard:" + strconv.Itoa(shard)
}

func singletonLease(name string) string { return "singleton:" + name }

// heartbeat marks the worker as alive, which renews all its leases. It then releases shards that now belong
// to other workers and acquires those of its own that are free. In the steady state it writes one row.
func (m *membership) heartbeat(ctx context.Context) error {
	until := time.Now().Add(m.ttl)
	if _, err := m.pool.Exec(ctx, workerBeatSQL, m.id, m.role, m.sharded, m.ttl); err != nil {
		return fmt.Errorf("record heartbeat of worker %s: %w", m.id, err)
	}
	if _, err := m.pool.Exec(ctx, workerDeleteSQL, ""); err != nil {
		return fmt.Errorf("delete dead workers: %w", err)
	}
	wanted, err := m.desiredLeases(ctx)
	if err != nil {
		return err
	}
	held, err := m.leases.heldBy(ctx, m.id)
	if err != nil {
		return err
	}
	surplus, missing := m.syncLeases(held, wanted, until)
	if err := m.leases.releaseAll(ctx, surplus); err != nil {
		return err
	}
	taken, err := m.leases.acquireFree(ctx, missing, m.ttl, &m.id)
	if err != nil {
		return err
	}
	m.addLeases(taken, until)
	return nil
}

// desiredLeases returns the leases that this worker should hold, given the live workers.
func (m *membership) desiredLeases(ctx context.Context) ([]string, error) {
	wanted := append([]string(nil), m.singletons...)
	if !m.sharded {
		return wanted, nil
	}
	rows, err := m.pool.Query(ctx, workerLiveSQL, m.role)
	if err != nil {
		return nil, fmt.Errorf("list live workers: %w", err)
	}
	live, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return nil, fmt.Errorf("list live workers: %w", err)
	}
	for shard := range Shards {
		if Owner(live, shard) == m.id {
			wanted = append(wanted, shardLease(m.role, shard))
		}
	}
	return wanted, nil
}

// possibleLeases returns every lease that this worker could hold, in order.
func (m *membership) possibleLeases() []string {
	names := append([]string(nil), m.singletons...)
	if m.sharded {
		for shard := range Shards {
			names = append(names, shardLease(m.role, shard))
		}
	}
	return names
}

// syncLeases updates the local state from held, the leases recorded in the database, and drops lost and
// unwanted leases. It returns the leases to release and the leases to acquire.
func (m *membership) syncLeases(held map[string]int64, wanted []string, until time.Time) (surplus map[string]int64, missing []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	surplus = maps.Clone(held)
	renewed := map[string]bool{}
	for _, name := range wanted {
		delete(surplus, name)
		epoch, ours := held[name]
		if h, known := m.held[name]; ours && known && h.epoch == epoch {
			h.until, renewed[name] = until, true
		} else {
			missing = append(missing, name)
		}
	}
	for name, h := range m.held {
		if !renewed[name] {
			h.cancel()
			delete(m.held, name)
		}
	}
	return surplus, missing
}

func (m *membership) addLeases(taken map[string]int64, until time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, epoch := range taken {
		ctx, cancel := context.WithCancel(context.Background())
		m.held[name] = &heldLease{epoch: epoch, until: until, ctx: ctx, cancel: cancel}
	}
}

func (m *membership) epochs() map[string]int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	epochs := make(map[string]int64, len(m.held))
	for name, h := range m.held {
		epochs[name] = h.epoch
	}
	return epochs
}

// activeLease returns the named lease if this worker holds it and it has not expired.
func (m *membership) activeLease(name string) (*heldLease, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	h, ok := m.held[name]
	if !ok || time.Now().After(h.until) {
		return nil, false
	}
	return h, true
}

// activeLeases returns the held leases that have not expired.
func (m *membership) activeLeases() map[string]*heldLease {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	current := maps.Clone(m.held)
	maps.DeleteFunc(current, func(_ string, h *heldLease) bool { return now.After(h.until) })
	return current
}

// heldShards returns the shards that this worker holds, in order.
func (m *membership) heldShards() []int16 {
	var shards []int16
	held := m.activeLeases()
	for shard := range Shards {
		if held[shardLease(m.role, shard)] != nil {
			shards = append(shards, int16(shard))
		}
	}
	return shards
}

// dropLease forgets a lease that was taken over, without waiting for the next heartbeat.
func (m *membership) dropLease(name string, h *heldLease) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held[name] == h {
		h.cancel()
		delete(m.held, name)
	}
}

// deregister releases all leases and deletes the worker's row, so that other workers need not wait for them
// to expire.
func (m *membership) deregister(ctx context.Context) error {
	surplus, _ := m.syncLeases(m.epochs(), nil, time.Time{})
	if err := m.leases.releaseAll(ctx, surplus); err != nil {
		return err
	}
	if _, err := m.pool.Exec(ctx, workerDeleteSQL, m.id); err != nil {
		return fmt.Errorf("deregister worker %s: %w", m.id, err)
	}
	return nil
}

// Owner returns the worker that ranks first for a shard, or "" if there are no workers. Adding or removing a
// worker moves only that worker's shards.
func Owner(workers []string, shard int) string {
	var owner string
	var best uint64
	for _, worker := range workers {
		h := fnv.New64a()
		h.Write([]byte(worker))
		h.Write([]byte{0, byte(shard)})
		rank := mixBits(h.Sum64())
		if owner == "" || rank > best || rank == best && worker < owner {
			owner, best = worker, rank
		}
	}
	return owner
}

// mixBits applies the MurmurHash3 finaliser, so that the last byte hashed by FNV affects all bits.
func mixBits(x uint64) uint64 {
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	x ^= x >> 33
	x *= 0xc4ceb9fe1a85ec53
	return x ^ x>>33
}
