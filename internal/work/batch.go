package work

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// maxSharedKeys limits the keys that one load of [ReadShared] covers, and so the work lost when it is repeated.
const maxSharedKeys = 128

// Batch is the set of keys that one poll of the queue returned. Their runs are independent, but can share
// a read through [ReadShared].
type Batch struct {
	pool   *store.Pool
	kind   string
	shards map[string]int // by key

	mu          sync.Mutex
	waiting     []string // keys that have not called ReadShared, in the order in which they run
	value       any
	generations map[string]int64 // of the keys that value covers, as they were before it was loaded
}

// ReadShared returns the result of load for a list of keys that includes key. It reuses the result for the batch's
// other keys, so callers must not modify it, and must all pass an equivalent load. A nil batch shares nothing.
//
// The result reflects every transaction that has enqueued key: if one has done so since the load, ReadShared loads
// again. If loading several keys fails, each key is loaded alone, so that the error affects only those that cause it.
//
// ReadShared waits for other runs and uses the pool, so it must be called outside a transaction.
func ReadShared[T any](ctx context.Context, b *Batch, key string, load func(keys []string) (T, error)) (T, error) {
	if b != nil {
		if value, ok := b.read(ctx, key, func(keys []string) (any, error) { return load(keys) }); ok {
			return value.(T), nil
		}
	}
	return load([]string{key})
}

// read returns the shared value, or false if the caller must load key alone.
func (b *Batch) read(ctx context.Context, key string, load func([]string) (any, error)) (any, bool) {
	var current int64
	err := queryIndexed(ctx, b.pool, func(rows pgx.Rows) (err error) {
		current, err = pgx.CollectOneRow(rows, pgx.RowTo[int64])
		return err
	}, `SELECT generation FROM mesh.work WHERE kind = $1 AND key = $2 AND shard = $3`, b.kind, key, b.shards[key])
	b.mu.Lock()
	defer b.mu.Unlock()
	b.waiting = slices.DeleteFunc(b.waiting, func(other string) bool { return other == key })
	if err != nil {
		return nil, false
	}
	if loaded, ok := b.generations[key]; ok && loaded >= current {
		return b.value, true
	}
	others := b.waiting
	if len(others) == 0 {
		return nil, false
	}
	b.waiting, b.generations = nil, nil // stop sharing if the load fails or panics
	keys := append([]string{key}, others[:min(len(others), maxSharedKeys-1)]...)
	generations, err := b.readGenerations(ctx, keys)
	if err == nil {
		b.value, err = load(keys)
	}
	if err != nil {
		return nil, false
	}
	b.waiting, b.generations = others, generations
	return b.value, true
}

// readGenerations returns, for each key, a number that grows whenever the key is enqueued while it is running.
func (b *Batch) readGenerations(ctx context.Context, keys []string) (map[string]int64, error) {
	shards := make([]int, len(keys))
	for i, key := range keys {
		shards[i] = b.shards[key]
	}
	generations := make(map[string]int64, len(keys))
	err := queryIndexed(ctx, b.pool, func(rows pgx.Rows) error {
		var key string
		var generation int64
		_, err := pgx.ForEachRow(rows, []any{&key, &generation}, func() error {
			generations[key] = generation
			return nil
		})
		return err
	}, `SELECT key, generation FROM unnest($2::text[], $3::smallint[]) AS c (key, shard) JOIN mesh.work USING (key, shard) WHERE kind = $1`,
		b.kind, keys, shards)
	if err != nil {
		return nil, fmt.Errorf("read the queue rows of reconciler %s: %w", b.kind, err)
	}
	return generations, nil
}

// groupIntoBatch makes the items share a [Batch], unless there is only one.
func groupIntoBatch(pool *store.Pool, kind string, items []queueItem) {
	if len(items) < 2 {
		return
	}
	batch := &Batch{pool: pool, kind: kind, shards: make(map[string]int, len(items)), waiting: make([]string, len(items))}
	for i := range items {
		batch.waiting[i], items[i].batch = items[i].key, batch
		batch.shards[items[i].key] = items[i].shard
	}
}
