package work

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/store"
)

//go:embed sql/due.sql
var dueSQL string

// Config configures a [Runner]. Zero durations and counts select the defaults.
type Config struct {
	Store       *store.Pool
	Queue       *Queue
	ID          string // process ID, unique among running processes
	Role        string // RoleControllers or RoleScheduler
	Reconcilers []Reconciler
	// Keys lists every node (ShardNode) or pool (ShardPool), for the resync.
	Keys        func(ctx context.Context, shardBy string) ([]string, error)
	Log         *slog.Logger
	LeaseTTL    time.Duration // default 15s
	FenceIdle   time.Duration // idle timeout of fenced transactions; default LeaseTTL
	Poll        time.Duration // default 1s
	Resync      time.Duration // default 5m; up to 100% jitter is added
	Concurrency int           // concurrent runs per reconciler; default 8
	// Observe is called after every run with its outcome: DONE, SYNC_AGAIN, error or fenced.
	Observe func(reconciler, outcome string, took time.Duration)
}

// Runner runs the reconcilers of one role in this process.
type Runner struct {
	config      Config
	member      *membership
	leases      *Leases
	lanes       map[string]*lane
	created     bool
	heartbeatMu sync.Mutex
}

// lane is a reconciler together with the keys that this process is running for it.
type lane struct {
	Reconciler
	wake chan struct{}

	mu      sync.Mutex
	running map[string]*runningKey // by key
}

// runningKey tracks a key from when it is claimed until its outcome is recorded.
type runningKey struct {
	shard    int16
	dueAgain bool // a poll returned the key while it was running
}

// NewRunner returns a runner for the reconcilers that have config.Role.
func NewRunner(config Config) *Runner {
	config = withDefaults(config)
	r := &Runner{config: config, lanes: map[string]*lane{}}
	r.leases = NewLeases(config.Store, config.ID, config.FenceIdle)
	worker := config.ID
	if config.Role != RoleControllers {
		worker = config.Role + "/" + config.ID
	}
	r.member = &membership{
		pool: config.Store, leases: r.leases, id: worker, role: config.Role,
		ttl: config.LeaseTTL, held: map[string]*heldLease{},
	}
	for _, reconciler := range config.Reconcilers {
		if reconciler.role() != config.Role {
			continue
		}
		r.lanes[reconciler.Name] = &lane{
			Reconciler: reconciler,
			wake:       config.Queue.register(reconciler.Name),
			running:    map[string]*runningKey{},
		}
		if reconciler.ShardBy == ShardNone {
			r.member.singletons = append(r.member.singletons, singletonLease(reconciler.Name))
		} else {
			r.member.sharded = true
		}
	}
	return r
}

func withDefaults(c Config) Config {
	if c.Role == "" {
		c.Role = RoleControllers
	}
	if c.LeaseTTL == 0 {
		c.LeaseTTL = 15 * time.Second
	}
	if c.FenceIdle == 0 {
		c.FenceIdle = c.LeaseTTL
	}
	if c.Poll == 0 {
		c.Poll = time.Second
	}
	if c.Resync == 0 {
		c.Resync = 5 * time.Minute
	}
	if c.Concurrency == 0 {
		c.Concurrency = 8
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Observe == nil {
		c.Observe = func(string, string, time.Duration) {}
	}
	return c
}

// Serve seeds the periodic keys, maintains the leases and runs reconcilers until ctx is done. It then cancels
// the active runs, waits for them and releases the leases.
func (r *Runner) Serve(ctx context.Context) {
	if len(r.lanes) == 0 {
		r.notifyLoop(ctx)
		return
	}
	var loops sync.WaitGroup
	loops.Go(func() { r.heartbeatLoop(ctx) })
	loops.Go(func() { r.listenLoop(ctx) })
	loops.Go(func() { r.notifyLoop(ctx) })
	loops.Go(func() { r.resyncLoop(ctx) })
	for l := range maps.Values(r.lanes) {
		loops.Go(func() { r.dispatchLoop(ctx, l) })
	}
	loops.Wait()
	shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if err := r.member.deregister(shutdownCtx); err != nil {
		r.config.Log.Warn("failed to release leases", "error", err)
	}
}

// heartbeatLoop sends three heartbeats per lease TTL. Cancelling ctx does not interrupt a heartbeat: the
// server would still acquire the leases, this process would not know to release them, and other workers would
// wait for them to expire.
func (r *Runner) heartbeatLoop(ctx context.Context) {
	for ctx.Err() == nil {
		beatCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.config.LeaseTTL/3)
		err := r.Beat(beatCtx)
		cancel()
		if err != nil && ctx.Err() == nil {
			r.config.Log.Warn("failed to renew leases", "role", r.config.Role, "error", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(r.config.LeaseTTL / 3):
		}
	}
}

// Beat sends one heartbeat. Serve and Tick call it automatically.
func (r *Runner) Beat(ctx context.Context) error {
	r.heartbeatMu.Lock()
	defer r.heartbeatMu.Unlock()
	if !r.created {
		if err := r.leases.createRows(ctx, r.member.possibleLeases()); err != nil {
			return err
		}
		if err := r.seedPeriodicKeys(ctx); err != nil {
			return err
		}
		r.created = true
	}
	before := len(r.member.epochs())
	if err := r.member.heartbeat(ctx); err != nil {
		return err
	}
	if len(r.member.epochs()) > before {
		r.config.Queue.wakeAllWorkers()
	}
	return nil
}

// seedPeriodicKeys creates the row of each periodic key if it does not exist.
func (r *Runner) seedPeriodicKeys(ctx context.Context) error {
	for _, l := range r.lanes {
		for _, p := range l.Periodic {
			if _, err := r.config.Store.Exec(ctx, seedSQL, l.Name, p.Key, int16(ShardOf(p.Key)), p.Every); err != nil {
				return fmt.Errorf("seed %s %s: %w", l.Name, p.Key, err)
			}
		}
	}
	return nil
}

// dispatchLoop keeps up to Concurrency runs of one reconciler active. Each poll reads more keys than that, so
// that a backlog does not cost one query per key. Keys that finish during an acknowledgement form the next
// batch.
func (r *Runner) dispatchLoop(ctx context.Context, l *lane) {
	ended := make(chan claim, r.batchSize())
	var runs, acks sync.WaitGroup
	acks.Go(func() {
		for first := range ended {
			done := []claim{first}
			for range len(ended) {
				done = append(done, <-ended)
			}
			for _, c := range r.ackBatch(ctx, l, done) {
				acks.Go(func() { r.recordOutcome(ctx, l, c, Done, nil) })
			}
		}
	})
	defer acks.Wait()
	defer close(ended)
	defer runs.Wait()
	slots := make(chan struct{}, r.config.Concurrency)
	poll := time.NewTicker(r.config.Poll)
	defer poll.Stop()
	for ctx.Err() == nil {
		claims, err := r.claimDueKeys(ctx, l)
		if err != nil && ctx.Err() == nil {
			r.config.Log.Warn("failed to poll the work queue", "reconciler", l.Name, "error", err)
		}
		for _, c := range claims {
			select {
			case <-ctx.Done():
				l.releaseKey(c.key, false)
				continue
			case slots <- struct{}{}:
			}
			runs.Go(func() {
				r.runKey(ctx, l, c, ended)
				<-slots
			})
		}
		if len(claims) > 0 {
			continue // keep polling until nothing is due
		}
		select {
		case <-ctx.Done():
		case <-l.wake:
		case <-poll.C:
		}
	}
}

// pollBatch is the number of keys that one poll reads, unless Concurrency is higher.
const pollBatch = 256

func (r *Runner) batchSize() int { return max(pollBatch, r.config.Concurrency) }

// claim is a due key with its lease. The lease was held before the row was read, so no other worker can have
// processed the row since.
type claim struct {
	key        string
	shard      int
	generation int64
	due        time.Time
	attempts   int
	lease      string
	held       *heldLease
}

// claimDueKeys reads the due keys covered by the held leases and marks them as running.
func (r *Runner) claimDueKeys(ctx context.Context, l *lane) ([]claim, error) {
	held := r.member.activeLeases()
	shards := l.runnableShards(r.config.Role, held)
	if len(shards) == 0 {
		return nil, nil
	}
	busy := l.runningKeys()
	var busyOf [Shards]int
	for _, r := range busy {
		busyOf[r.shard]++
	}
	rows := make([]int, len(shards))
	for i, shard := range shards {
		rows[i] = max(8, r.batchSize()/len(shards)) + busyOf[shard]
	}
	found, err := r.config.Store.Query(ctx, dueSQL, l.Name, shards, rows, r.batchSize()+len(busy))
	if err != nil {
		return nil, err
	}
	defer found.Close()
	var claims []claim
	for found.Next() {
		var c claim
		if err := found.Scan(&c.key, &c.shard, &c.generation, &c.due, &c.attempts); err != nil {
			return nil, err
		}
		c.lease = l.leaseName(r.config.Role, c.shard)
		c.held = held[c.lease]
		claims = append(claims, c)
	}
	if err := found.Err(); err != nil {
		return nil, err
	}
	return l.markRunning(claims, busy), nil
}

// leaseName returns the name of the lease that covers a shard's keys.
func (l *lane) leaseName(role string, shard int) string {
	if l.ShardBy == ShardNone {
		return singletonLease(l.Name)
	}
	return shardLease(role, shard)
}

// runnableShards returns the shards covered by the held leases. A singleton lease covers all shards.
func (l *lane) runnableShards(role string, held map[string]*heldLease) []int16 {
	var shards []int16
	for shard := range Shards {
		if held[l.leaseName(role, shard)] != nil {
			shards = append(shards, int16(shard))
		}
	}
	return shards
}

func (l *lane) runningKeys() map[string]*runningKey {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.running)
}

// markRunning marks and returns the claims whose keys were not in busy, the set that was running when the
// query started. The rows of busy keys may be stale, so they are polled again after their runs end.
func (l *lane) markRunning(claims []claim, busy map[string]*runningKey) []claim {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(claims, func(c claim) bool {
		if busy[c.key] == nil {
			l.running[c.key] = &runningKey{shard: int16(c.shard)}
			return false
		}
		if r := l.running[c.key]; r != nil {
			r.dueAgain = true
		} else {
			trySignal(l.wake)
		}
		return true
	})
}

// releaseKey removes key from the running set. If again is true, the row may still be due and another poll is
// triggered.
func (l *lane) releaseKey(key string, again bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if again || l.running[key].dueAgain {
		trySignal(l.wake)
	}
	delete(l.running, key)
}

// Tick runs one batch of the named reconciler and returns the number of keys it ran. It works without Serve:
// it acquires the leases itself and uses no timers.
func (r *Runner) Tick(ctx context.Context, name string) (int, error) {
	l, ok := r.lanes[name]
	if !ok {
		return 0, fmt.Errorf("tick %s: %w", name, errNoReconciler)
	}
	if err := r.Beat(ctx); err != nil {
		return 0, fmt.Errorf("tick %s: %w", name, err)
	}
	claims, err := r.claimDueKeys(ctx, l)
	if err != nil {
		return 0, fmt.Errorf("tick %s: %w", name, err)
	}
	ended := make(chan claim, 1)
	for _, c := range claims {
		r.runKey(ctx, l, c, ended)
		if len(ended) > 0 {
			for _, c := range r.ackBatch(ctx, l, []claim{<-ended}) {
				r.recordOutcome(ctx, l, c, Done, nil)
			}
		}
	}
	return len(claims), nil
}

var errNoReconciler = errors.New("no such reconciler in this role")

// Has reports whether the runner runs the named reconciler.
func (r *Runner) Has(name string) bool { return r.lanes[name] != nil }

// Leave releases the leases acquired by Tick. Serve releases its leases automatically.
func (r *Runner) Leave(ctx context.Context) error { return r.member.deregister(ctx) }
