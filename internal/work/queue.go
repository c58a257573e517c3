package work

import (
	"context"
	"embed"
	"fmt"
	"hash/fnv"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// Shards is the number of shards that keys are hashed into.
const Shards = 256

// channel is the PostgreSQL NOTIFY channel. The payload is always the sender's ID, so that a process can
// ignore its own notifications.
const channel = "mesh_work"

var (
	//go:embed migrations/*.sql
	migrations embed.FS
	//go:embed sql/enqueue.sql
	enqueueSQL string
	//go:embed sql/seed.sql
	seedSQL string
)

// Migrations returns the work queue's database migrations. Their names have the prefix "core/" because they
// belong to no extension.
func Migrations() []store.Migration { return store.Embedded(migrations, "core") }

// ShardOf returns the shard of a key: its 32-bit FNV-1a hash modulo [Shards].
func ShardOf(key string) int {
	h := fnv.New32a()
	h.Write([]byte(key))
	return int(h.Sum32() % Shards)
}

// CheckKey returns an error unless key is valid UTF-8 of 1 to 512 characters.
func CheckKey(key string) error {
	if key == "" || !utf8.ValidString(key) || utf8.RuneCountInString(key) > 512 {
		return fmt.Errorf("work queue key %.40q: must have 1 to 512 characters", key)
	}
	return nil
}

// Queue adds keys to the work queue. It wakes this process's workers when the enqueuing transaction commits.
type Queue struct {
	id            string
	mu            sync.Mutex
	wakes         map[string]chan struct{} // wake-up channels of this process's reconcilers, by reconciler name
	idle          chan struct{}            // see NextIdle; nil if nobody waits
	notifyPending chan struct{}            // signals that a PostgreSQL NOTIFY must be sent to wake workers in other processes
}

// NewQueue returns a queue for the process with the given ID.
func NewQueue(id string) *Queue {
	return &Queue{id: id, wakes: map[string]chan struct{}{}, notifyPending: make(chan struct{}, 1)}
}

// Enqueue schedules a reconciler, identified by kind, to process key at notBefore. A zero or past time means
// immediately. If the key is already queued, the earlier due time wins. If the key is being processed, it
// runs again afterwards.
func (q *Queue) Enqueue(ctx context.Context, tx pgx.Tx, kind, key string, notBefore time.Time) error {
	var after *time.Time
	if !notBefore.IsZero() {
		after = &notBefore
	}
	return q.enqueue(ctx, tx, kind, []string{key}, after)
}

// EnqueueMany enqueues several keys to run immediately. It writes them in sorted order to avoid deadlocks
// between concurrent callers.
func (q *Queue) EnqueueMany(ctx context.Context, tx pgx.Tx, kind string, keys []string) error {
	sorted := slices.Clone(keys)
	slices.Sort(sorted)
	return q.enqueue(ctx, tx, kind, slices.Compact(sorted), nil)
}

func (q *Queue) enqueue(ctx context.Context, tx pgx.Tx, kind string, keys []string, after *time.Time) error {
	if len(keys) == 0 {
		return nil
	}
	shards := make([]int16, len(keys))
	for i, key := range keys {
		if err := CheckKey(key); err != nil {
			return fmt.Errorf("enqueue work for reconciler %s: %w", kind, err)
		}
		shards[i] = int16(ShardOf(key))
	}
	if err := QueueExec(ctx, tx, "enqueue "+kind, enqueueSQL, kind, keys, shards, after); err != nil {
		return err
	}
	if t, ok := tx.(*transaction); ok {
		t.hooks = append(t.hooks, func() { q.wakeWorkers(kind) })
		return nil
	}
	// tx was not opened by Transact, so it has no after-commit hooks. Wake the workers with NOTIFY instead,
	// which PostgreSQL delivers on commit.
	return store.Exec(ctx, tx, "notify workers of new work queue items", `SELECT pg_notify($1, '')`, channel)
}

// wakeWorkers wakes the named reconciler in this process and schedules a PostgreSQL NOTIFY for other
// processes.
func (q *Queue) wakeWorkers(reconciler string) {
	q.mu.Lock()
	wake := q.wakes[reconciler]
	q.mu.Unlock()
	trySignal(wake)
	trySignal(q.notifyPending)
}

// registerWakeChannel returns a channel that is signalled when work becomes due for the named reconciler.
func (q *Queue) registerWakeChannel(reconciler string) chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	wake := make(chan struct{}, 1)
	q.wakes[reconciler] = wake
	return wake
}

// trySignal sends on c without blocking. If c is full, the receiver will wake anyway, so the signal is
// dropped.
func trySignal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// RewindDueTimes subtracts the given duration from the due time of all queued work. Call it after the
// database's clock jumps backwards, so that the jump does not delay the work.
func RewindDueTimes(ctx context.Context, pool *store.Pool, by time.Duration) error {
	return store.Exec(ctx, pool, "adjust due times of queued work", `UPDATE mesh.work SET due = due - $1::interval`, by)
}
