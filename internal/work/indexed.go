package work

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// useIndexesSQL rules out sequential scans for the rest of a batch.
//
// The queue is usually almost empty, and PostgreSQL plans for that: it scans the whole table, or takes either index
// because they seem to cost the same. It keeps those plans when thousands of keys arrive, and each key would then cost
// a read of all the others. A statement that looks up a key therefore follows this one, and names the key's shard too,
// so that both indexes are selective.
//
// A scan that cannot be avoided then has a huge estimated cost, which would trigger seconds of JIT compilation.
const useIndexesSQL = `SELECT set_config('enable_seqscan', 'off', true), set_config('jit', 'off', true)`

// queryIndexed runs a query after [useIndexesSQL], in one round trip, and passes its rows to read.
func queryIndexed(ctx context.Context, pool *store.Pool, read func(pgx.Rows) error, sql string, args ...any) error {
	var batch pgx.Batch
	batch.Queue(useIndexesSQL)
	batch.Queue(sql, args...).Query(read)
	return pool.SendBatch(ctx, &batch).Close()
}
