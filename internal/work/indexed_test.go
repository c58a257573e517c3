package work

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestBurstAfterIdleTimeReadsFewRowsPerKey(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	r := b.newRunner(Reconciler{Name: "batched", ShardBy: ShardNode, Run: func(ctx context.Context, run *Run, key string) (string, error) {
		return ReadShared(ctx, run.Batch, key, func([]string) (string, error) { return Done, nil })
	}})
	burst := func(size int) {
		keys := make([]string, size)
		for i := range keys {
			keys[i] = fmt.Sprint("n", i)
		}
		if err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error { return b.queue.EnqueueMany(t.Context(), tx, "batched", keys) }); err != nil {
			t.Fatal(err)
		}
		for ran := 1; ran > 0; {
			ran = b.runDueKeys(r, "batched")
		}
	}
	// The server caches a statement's plan at its sixth execution.
	const smallBursts, large = 10, 1000
	burst(2)
	b.exec(`ANALYZE mesh.work`)
	for range smallBursts - 1 {
		burst(2)
	}
	burst(large)

	b.Reset() // a server process publishes its statistics when it exits
	var deleted, read int
	testenv.Eventually(t, time.Minute, "the statistics are complete", func() bool {
		err := b.QueryRow(t.Context(), `
SELECT n_tup_del, seq_tup_read + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relid = t.relid)
FROM pg_stat_user_tables t WHERE relid = 'mesh.work'::regclass`).Scan(&deleted, &read)
		return err == nil && deleted == 2*smallBursts+large
	})
	if read > 50*large {
		t.Errorf("read %d rows for each of %d keys, want at most 50", read/large, large)
	}
}
