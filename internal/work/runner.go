package work

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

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
	// Keys lists the names of all nodes (for ShardNode) or all pools (for ShardPool). [Runner.Resync]
	// enqueues them periodically to recover lost work.
	Keys        func(ctx context.Context, shardBy string) ([]string, error)
	Log         *slog.Logger
	LeaseTTL    time.Duration // default 15s
	FenceIdle   time.Duration // how long a reconciler's transaction may be idle before PostgreSQL aborts it; default LeaseTTL
	Poll        time.Duration // interval between polls of the work queue; default 1s
	Resync      time.Duration // interval between calls to [Runner.Resync]; default 5m, plus up to 100% jitter
	Concurrency int           // concurrent runs per reconciler; default 8
	// Observe is called after every reconciler run with its outcome: DONE, SYNC_AGAIN, error, or fenced
	// (interrupted by shutdown or a lost lease).
	Observe func(reconciler, outcome string, took time.Duration)
}

// Runner runs the reconcilers that belong to one controller role, such as the scheduler, in this process.
type Runner struct {
	config      Config
	member      *workerLeases
	leases      *Leases
	reconcilers map[string]*reconcilerState
	pollDue     chan struct{}
	created     bool
	heartbeatMu sync.Mutex
}

// NewRunner returns a runner for the reconcilers that have config.Role.
func NewRunner(config Config) *Runner {
	config = withDefaults(config)
	r := &Runner{config: config, reconcilers: map[string]*reconcilerState{}, pollDue: make(chan struct{}, 1)}
	r.leases = NewLeases(config.Store, config.ID, config.FenceIdle)
	worker := config.ID
	if config.Role != RoleControllers {
		worker = config.Role + "/" + config.ID
	}
	r.member = &workerLeases{
		pool: config.Store, leases: r.leases, id: worker, role: config.Role,
		ttl: config.LeaseTTL, held: map[string]*heldLease{},
	}
	for _, reconciler := range config.Reconcilers {
		if reconciler.workerRole() != config.Role {
			continue
		}
		r.reconcilers[reconciler.Name] = &reconcilerState{
			onIdle:     config.Queue.signalIdle,
			Reconciler: reconciler,
			wake:       config.Queue.registerWakeChannel(reconciler.Name),
			running:    map[string]*runningKey{},
		}
		if reconciler.ShardBy == ShardNone {
			r.member.singletons = append(r.member.singletons, singletonLeaseName(reconciler.Name))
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

// Serve enqueues periodic work, renews the worker's leases and runs reconcilers until ctx is done. It then
// cancels the running reconcilers, waits for them to return and releases the leases.
func (r *Runner) Serve(ctx context.Context) {
	if len(r.reconcilers) == 0 {
		r.notifyLoop(ctx)
		return
	}
	var loops sync.WaitGroup
	loops.Go(func() { r.heartbeatLoop(ctx) })
	loops.Go(func() { r.pollLoop(ctx) })
	loops.Go(func() { r.listenLoop(ctx) })
	loops.Go(func() { r.notifyLoop(ctx) })
	loops.Go(func() { r.resyncLoop(ctx) })
	for l := range maps.Values(r.reconcilers) {
		loops.Go(func() { r.dispatchLoop(ctx, l) })
	}
	loops.Wait()
	shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if err := r.member.deregister(shutdownCtx); err != nil {
		r.config.Log.Warn("failed to release leases", "error", err)
	}
}

// heartbeatLoop sends three heartbeats per lease TTL. A heartbeat in progress always finishes, even if ctx is
// cancelled. An interrupted one could acquire leases without this process knowing, which would block other
// workers until those leases expire.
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

// Beat sends one worker heartbeat: it renews the runner's leases and rebalances them with the other workers.
// Serve and Tick call it automatically.
func (r *Runner) Beat(ctx context.Context) error {
	r.heartbeatMu.Lock()
	defer r.heartbeatMu.Unlock()
	if !r.created {
		if err := r.leases.ensureLeaseRows(ctx, r.member.eligibleLeaseNames()); err != nil {
			return err
		}
		if err := r.seedPeriodicKeys(ctx); err != nil {
			return err
		}
		r.created = true
	}
	before := len(r.member.epochsByLease())
	if err := r.member.heartbeat(ctx); err != nil {
		return err
	}
	if len(r.member.epochsByLease()) > before {
		trySignal(r.pollDue)
	}
	return nil
}

// seedPeriodicKeys adds each reconciler's [Periodic] keys to the work queue, unless they are already queued.
func (r *Runner) seedPeriodicKeys(ctx context.Context) error {
	for _, l := range r.reconcilers {
		for _, p := range l.Periodic {
			if _, err := r.config.Store.Exec(ctx, seedSQL, l.Name, p.Key, int16(ShardOf(p.Key)), p.Every); err != nil {
				return fmt.Errorf("enqueue periodic work for reconciler %s, key %s: %w", l.Name, p.Key, err)
			}
		}
	}
	return nil
}

// dispatchLoop reads one reconciler's due keys whenever it is woken, and processes up to Config.Concurrency keys at a time. To
// avoid one query per key, it prefetches waiting keys and deletes finished keys in batches.
func (r *Runner) dispatchLoop(ctx context.Context, l *reconcilerState) {
	l.timers.start(l.Periodic)
	ended := make(chan queueItem, r.pollBatchSize())
	var runs, acks sync.WaitGroup
	acks.Go(func() {
		for first := range ended {
			if first.batch != nil && len(ended) == 0 && l.countRunning() > 1 {
				time.Sleep(ackDelay)
			}
			done := []queueItem{first}
			for range len(ended) {
				done = append(done, <-ended)
			}
			for _, c := range r.deleteFinishedItems(ctx, l, done) {
				acks.Go(func() { r.recordOutcome(ctx, l, c, Done, nil) })
			}
		}
	})
	defer acks.Wait()
	defer close(ended)
	defer runs.Wait()
	slots := make(chan struct{}, r.config.Concurrency)
	for ctx.Err() == nil {
		items, err := r.takeDueItems(ctx, l, nil)
		if err != nil && ctx.Err() == nil {
			r.config.Log.Warn("failed to poll the work queue", "reconciler", l.Name, "error", err)
		}
		for _, c := range items {
			select {
			case <-ctx.Done():
				l.markNotRunning(c.key, false)
				continue
			case slots <- struct{}{}:
			}
			runs.Go(func() {
				r.reconcileItem(ctx, l, c, ended)
				<-slots
			})
		}
		if slices.ContainsFunc(items, func(c queueItem) bool { return !c.byTimer }) {
			continue // keep polling until no row is due
		}
		select {
		case <-ctx.Done():
		case <-l.wake:
		}
	}
}

// ackDelay is how long a finished key waits for others of its batch, so that one statement deletes them.
const ackDelay = 10 * time.Millisecond

// pollBatch is the number of keys that one poll reads, unless Concurrency is higher.
const pollBatch = 256

func (r *Runner) pollBatchSize() int { return max(pollBatch, r.config.Concurrency) }

// queueItem is a due work queue row, plus the lease that lets this worker process it. The lease is acquired
// before the row is read. In the opposite order, another worker could finish the item in between.
type queueItem struct {
	key        string
	shard      int
	generation int64
	due        time.Time
	attempts   int
	lease      string
	held       *heldLease
	batch      *Batch
	byTimer    bool // the row is not due, but the key's timer has expired
}

// takeDueItems reads the queue items that are due to run and marks them as running. It reads only the shards
// for which this worker holds a lease, and of those only the given ones, unless that list is nil.
func (r *Runner) takeDueItems(ctx context.Context, l *reconcilerState, only []int16) ([]queueItem, error) {
	held := r.member.leasesFor(l)
	shards := held.shards()
	perShard := max(8, r.pollBatchSize()/max(1, len(shards)))
	if only != nil {
		shards = slices.DeleteFunc(shards, func(shard int16) bool { return !slices.Contains(only, shard) })
	}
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
		rows[i] = perShard + busyOf[shard]
	}
	var items []queueItem
	read := func(found pgx.Rows) error {
		var c queueItem
		_, err := pgx.ForEachRow(found, []any{&c.key, &c.shard, &c.generation, &c.due, &c.attempts, &c.byTimer}, func() error {
			c.lease = l.leaseName(r.config.Role, c.shard)
			c.held = held[c.shard]
			items = append(items, c)
			return nil
		})
		return err
	}
	limit := r.pollBatchSize() + len(busy)
	timed := slices.DeleteFunc(l.timers.expiredKeys(), func(key string) bool { return busy[key] != nil })
	if err := queryIndexed(ctx, r.config.Store, read, dueSQL, l.Name, arrayLiteral(shards), arrayLiteral(rows), limit, timed); err != nil {
		return nil, err
	}
	items = l.markRunning(items, busy)
	groupIntoBatch(r.config.Store, l.Name, items)
	return items, nil
}

// arrayLiteral formats a PostgreSQL array. pgx allocates several times as much memory for the binary form.
func arrayLiteral[T int | int16](values []T) string {
	text := append(make([]byte, 0, 4*Shards), '{')
	for i, value := range values {
		if i > 0 {
			text = append(text, ',')
		}
		text = strconv.AppendInt(text, int64(value), 10)
	}
	return string(append(text, '}'))
}

// leaseName returns the name of the lease that a worker must hold to run this reconciler on a shard of the
// work queue.
func (l *reconcilerState) leaseName(role string, shard int) string {
	if l.ShardBy == ShardNone {
		return singletonLeaseName(l.Name)
	}
	return shardLeaseName(role, shard)
}

// Tick runs the named reconciler on one batch of due keys and returns the number of keys processed. It works
// without Serve, because it acquires the leases itself and uses no timers.
func (r *Runner) Tick(ctx context.Context, name string) (int, error) {
	l, ok := r.reconcilers[name]
	if !ok {
		return 0, fmt.Errorf("run reconciler %s: %w", name, errNoReconciler)
	}
	if err := r.Beat(ctx); err != nil {
		return 0, fmt.Errorf("renew leases for reconciler %s: %w", name, err)
	}
	// A simulation has few keys, and would spend a third of its database time looking into empty shards.
	shards, err := store.Value[[]int16](ctx, r.config.Store, "list the shards with work for reconciler "+name,
		`SELECT ARRAY(SELECT DISTINCT shard FROM mesh.work WHERE kind = $1 AND due <= mesh.mesh_now())`, name)
	if err != nil {
		return 0, err
	}
	items, err := r.takeDueItems(ctx, l, shards)
	if err != nil {
		return 0, fmt.Errorf("poll the work queue for reconciler %s: %w", name, err)
	}
	ended := make(chan queueItem, 1)
	for _, c := range items {
		r.reconcileItem(ctx, l, c, ended)
		if len(ended) > 0 {
			for _, c := range r.deleteFinishedItems(ctx, l, []queueItem{<-ended}) {
				r.recordOutcome(ctx, l, c, Done, nil)
			}
		}
	}
	return len(items), nil
}

var errNoReconciler = errors.New("no such reconciler is registered for this worker's role")

// Has reports whether the runner runs the named reconciler.
func (r *Runner) Has(name string) bool { return r.reconcilers[name] != nil }

// Leave releases the leases acquired by Tick. Serve releases its leases automatically.
func (r *Runner) Leave(ctx context.Context) error { return r.member.deregister(ctx) }
