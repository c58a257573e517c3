package work

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
)

func TestEnqueueRunsOnlyMatchingReconciler(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, keys := scriptedReconciler("widgets", Done)
	other, others := scriptedReconciler("gadgets", Done)
	r := b.newRunner(rec, other)
	b.enqueue("widgets", "a")
	if n := b.runDueKeys(r, "gadgets"); n != 0 {
		t.Fatalf("another reconciler ran %d keys", n)
	}
	b.runDueKeys(r, "widgets")
	if !slices.Equal(*keys, []string{"a"}) || len(*others) != 0 {
		t.Fatalf("widgets ran %v and gadgets ran %v, want [a] and none", *keys, *others)
	}
}

func TestEnqueueValidatesKeyLength(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.enqueue("widgets", strings.Repeat("é", 512))
	for _, key := range []string{"", strings.Repeat("é", 513)} {
		err := b.Tx(t.Context(), func(tx pgx.Tx) error {
			return b.queue.Enqueue(t.Context(), tx, "widgets", key, time.Time{})
		})
		if err == nil {
			t.Errorf("a key of %d bytes was accepted", len(key))
		}
	}
	if n := queryValue[int](b, `SELECT count(*) FROM mesh.work`); n != 1 {
		t.Fatalf("%d rows, want 1", n)
	}
}

func TestRepeatedEnqueueIncrementsGeneration(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for range 250 {
				b.enqueue("widgets", "a")
			}
		})
	}
	writers.Wait()
	if n := queryValue[int](b, `SELECT count(*) FROM mesh.work`); n != 1 {
		t.Fatalf("%d rows, want 1", n)
	}
	if r, _ := b.readQueueRow("widgets", "a"); r.generation != 1000 {
		t.Fatalf("generation %d, want 1000", r.generation)
	}
}

// runWithConcurrentEnqueue runs a key once and enqueues it again during that run.
func runWithConcurrentEnqueue(t *testing.T, result any) (b *fixture, r *Runner, keys *[]string) {
	t.Helper()
	b = newFixture(t)
	rec, keys := scriptedReconciler("widgets", result, Done)
	inner := rec.Run
	var once sync.Once
	rec.Run = func(ctx context.Context, run *Run, key string) (string, error) {
		once.Do(func() { b.enqueue("widgets", "a") })
		return inner(ctx, run, key)
	}
	r = b.newRunner(rec)
	b.enqueue("widgets", "a")
	b.runDueKeys(r, "widgets")
	return b, r, keys
}

func TestRunDeletesKeyOnlyAtClaimedGeneration(t *testing.T) {
	t.Parallel()
	b, r, _ := runWithConcurrentEnqueue(t, Done)
	if row, ok := b.readQueueRow("widgets", "a"); !ok || row.generation != 2 {
		t.Fatalf("after the run: %+v, %v; want the row at generation 2", row, ok)
	}
	b.runDueKeys(r, "widgets")
	if _, ok := b.readQueueRow("widgets", "a"); ok {
		t.Fatal("key is still queued after a run at its current generation")
	}
}

func TestKeyEnqueuedDuringRunRunsAgain(t *testing.T) {
	t.Parallel()
	for name, result := range map[string]any{
		"DONE": Done, "SYNC_AGAIN": SyncAgain, "error": errors.New("broken"), "panic": 1,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, r, keys := runWithConcurrentEnqueue(t, result)
			// The second run must be due immediately, so do not advance the clock.
			b.runDueKeys(r, "widgets")
			if len(*keys) != 2 {
				t.Fatalf("ran %d times, want 2", len(*keys))
			}
		})
	}
}

// A key that is enqueued while it is being reconciled must run again. The runner normally notices that the
// version of the key's queue row has increased. This test deletes and recreates the row instead, which resets
// the version and makes the row look unchanged.
func TestKeyRecreatedDuringRunRunsAgain(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, keys := scriptedReconciler("widgets", Done)
	inner := rec.Run
	var once sync.Once
	rec.Run = func(ctx context.Context, run *Run, key string) (string, error) {
		once.Do(func() {
			b.exec(`DELETE FROM mesh.work`)
			b.enqueue("widgets", "a")
		})
		return inner(ctx, run, key)
	}
	r := b.newRunner(rec)
	b.enqueue("widgets", "a")
	b.runDueKeys(r, "widgets")
	b.runDueKeys(r, "widgets")
	if len(*keys) != 2 {
		t.Errorf("ran %d times, want 2", len(*keys))
	}
}

func TestDoneDeletesKey(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, _ := scriptedReconciler("widgets", Done)
	b.enqueue("widgets", "a")
	b.runDueKeys(b.newRunner(rec), "widgets")
	if _, ok := b.readQueueRow("widgets", "a"); ok {
		t.Fatal("the key is still queued")
	}
}

func TestSyncAgainReschedulesAfterOneSecond(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, keys := scriptedReconciler("widgets", SyncAgain)
	r := b.newRunner(rec)
	b.enqueue("widgets", "a")
	for run := 1; run <= 3; run++ {
		b.runDueKeys(r, "widgets")
		if len(*keys) != run {
			t.Fatalf("ran %d times, want %d", len(*keys), run)
		}
		b.requireDueIn("widgets", "a", time.Second)
		b.advanceClock(time.Second)
	}
}

func TestErrorsAndPanicsBackOffExponentially(t *testing.T) {
	t.Parallel()
	for name, result := range map[string]any{"error": errors.New("broken"), "panic": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			rec, _ := scriptedReconciler("widgets", result)
			r := b.newRunner(rec)
			b.enqueue("widgets", "a")
			for _, seconds := range []int{1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300} {
				if n := b.runDueKeys(r, "widgets"); n != 1 {
					t.Fatalf("ran %d keys before the %ds backoff, want 1", n, seconds)
				}
				b.requireDueIn("widgets", "a", time.Duration(seconds)*time.Second)
				b.advanceClock(time.Duration(seconds) * time.Second)
			}
		})
	}
}

func TestFailedRunLogsOneWarning(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, _ := scriptedReconciler("widgets", errors.New("broken"))
	b.enqueue("widgets", "a")
	b.runDueKeys(b.newRunner(rec), "widgets")
	lines := b.log.Lines()
	if len(lines) != 1 {
		t.Fatalf("logged %q, want one record", lines)
	}
	for _, want := range []string{"level=WARN", "reconciler=widgets", "key=a", "error=broken"} {
		if !strings.Contains(lines[0], want) {
			t.Errorf("%q lacks %s", lines[0], want)
		}
	}
}

func TestSuccessResetsBackoff(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	for _, good := range []string{Done, SyncAgain} {
		t.Run(good, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			rec, _ := scriptedReconciler("widgets", broken, broken, good, broken)
			r := b.newRunner(rec)
			for range 4 {
				// Enqueuing the key again makes it run immediately, but does not reset its failure count.
				b.enqueue("widgets", "a")
				b.runDueKeys(r, "widgets")
			}
			b.requireDueIn("widgets", "a", time.Second)
		})
	}
}

func TestSuccessResetsBackoffOfReenqueuedKey(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	broken := errors.New("broken")
	rec, _ := scriptedReconciler("widgets", broken, broken, Done, broken)
	inner, runs := rec.Run, 0
	rec.Run = func(ctx context.Context, run *Run, key string) (string, error) {
		if runs++; runs == 3 {
			b.enqueue("widgets", "a")
		}
		return inner(ctx, run, key)
	}
	r := b.newRunner(rec)
	for range 3 {
		b.enqueue("widgets", "a")
		b.runDueKeys(r, "widgets")
	}
	b.runDueKeys(r, "widgets")
	b.requireDueIn("widgets", "a", time.Second)
}

func TestShardOfUsesFNV1a(t *testing.T) {
	t.Parallel()
	// The expected shards are the published 32-bit FNV-1a test vectors, modulo 256.
	for key, want := range map[string]int{"": 0xc5, "a": 0x2c, "b": 0xe5, "foobar": 0x68} {
		if got := ShardOf(key); got != want {
			t.Errorf("shard of %q is %#x, want %#x", key, got, want)
		}
	}
	b := newFixture(t)
	b.enqueue("widgets", "foobar")
	if got := queryValue[int](b, `SELECT shard FROM mesh.work`); got != 0x68 {
		t.Errorf("stored shard %#x, want 0x68", got)
	}
}

func TestPeriodicKeyIsDueOnePeriodAfterRun(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, keys := scriptedReconciler("widgets", Done)
	rec.Periodic = []Periodic{{Key: "sweep", Every: 10 * time.Minute}}
	r := b.newRunner(rec)
	b.runDueKeys(r, "widgets")
	b.requireDueIn("widgets", "sweep", 10*time.Minute)
	// Run four minutes late. The next period starts at this run, not at the original due time.
	b.advanceClock(14 * time.Minute)
	b.runDueKeys(r, "widgets")
	b.requireDueIn("widgets", "sweep", 10*time.Minute)
	if len(*keys) != 2 {
		t.Fatalf("ran %d times, want 2", len(*keys))
	}
}

func TestPeriodicKeyIsSeededOnce(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, _ := scriptedReconciler("widgets", Done)
	rec.Periodic = []Periodic{{Key: "sweep", Every: 10 * time.Minute}}
	b.runDueKeys(b.newRunner(rec), "widgets")
	before, _ := b.readQueueRow("widgets", "sweep")
	for _, id := range []string{"one", "two", "three"} {
		b.runDueKeys(NewRunner(b.runnerConfig(id, rec)), "widgets")
	}
	after, _ := b.readQueueRow("widgets", "sweep")
	if !before.due.Equal(after.due) || after.generation != before.generation {
		t.Fatalf("restarts moved the row from %+v to %+v", before, after)
	}
	if n := queryValue[int](b, `SELECT count(*) FROM mesh.work`); n != 1 {
		t.Fatalf("%d rows, want 1", n)
	}
}

// A worker restarts with a periodic job's interval cut from an hour to a minute. The next run must be due in
// a minute, not at the end of the old interval.
func TestShorterPeriodAppliesImmediately(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, _ := scriptedReconciler("widgets", Done)
	rec.Periodic = []Periodic{{Key: "sweep", Every: time.Hour}}
	b.runDueKeys(b.newRunner(rec), "widgets")
	b.requireDueIn("widgets", "sweep", time.Hour)
	rec.Periodic = []Periodic{{Key: "sweep", Every: time.Minute}}
	b.runDueKeys(NewRunner(b.runnerConfig("next", rec)), "widgets")
	b.requireDueIn("widgets", "sweep", time.Minute)
}

func TestEnqueueRunsPeriodicKeyEarly(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, keys := scriptedReconciler("widgets", Done)
	rec.Periodic = []Periodic{{Key: "sweep", Every: 10 * time.Minute}}
	r := b.newRunner(rec)
	b.runDueKeys(r, "widgets")
	b.advanceClock(3 * time.Minute)
	b.enqueue("widgets", "sweep")
	b.runDueKeys(r, "widgets")
	if len(*keys) != 2 {
		t.Fatalf("ran %d times, want 2", len(*keys))
	}
	b.requireDueIn("widgets", "sweep", 10*time.Minute)
}

func TestEnqueueHonoursNotBeforeAndRollback(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, keys := scriptedReconciler("widgets", Done)
	r := b.newRunner(rec)
	b.enqueueAt("widgets", "a", time.Now().Add(time.Hour))
	if n := b.runDueKeys(r, "widgets"); n != 0 {
		t.Fatal("key ran before notBefore")
	}
	failure := errors.New("rolled back")
	err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		if err := b.queue.EnqueueMany(t.Context(), tx, "widgets", []string{"b", "c"}); err != nil {
			t.Error(err)
		}
		return failure
	})
	if !errors.Is(err, failure) || b.runDueKeys(r, "widgets") != 0 {
		t.Fatalf("a rolled back enqueue was run (%v)", err)
	}
	b.advanceClock(time.Hour)
	b.runDueKeys(r, "widgets")
	if !slices.Equal(*keys, []string{"a"}) {
		t.Fatalf("ran %v, want [a]", *keys)
	}
}

func TestEnqueueKeepsEarlierDueTime(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.enqueueAt("widgets", "a", time.Now().Add(time.Hour))
	b.enqueueAt("widgets", "a", time.Now().Add(2*time.Hour))
	b.requireDueIn("widgets", "a", time.Hour)
	b.enqueue("widgets", "a")
	b.requireDueIn("widgets", "a", 0)
}

func TestTickDrainsQueueWithoutTimers(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	rec, keys := scriptedReconciler("widgets", Done)
	rec.ShardBy = ShardNode
	r := b.newRunner(rec)
	var all []string
	for i := range 600 {
		all = append(all, fmt.Sprintf("node-%d", i))
	}
	err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		return b.queue.EnqueueMany(t.Context(), tx, "widgets", all)
	})
	if err != nil {
		t.Fatal(err)
	}
	b.drainQueue("widgets", r)
	slices.Sort(*keys)
	slices.Sort(all)
	if !slices.Equal(*keys, all) {
		t.Fatalf("ran %d keys, want each of %d once", len(*keys), len(all))
	}
}

// This test must not run in parallel with those in fence_test.go. They keep a transaction open, which stops
// PostgreSQL from removing dead rows in any database on the server.
func TestLongRepeatedEnqueuesDoNotBloatTable(t *testing.T) {
	b := newFixture(t)
	keys := make([]string, 1000)
	for i := range keys {
		keys[i] = fmt.Sprintf("node-%d", i)
	}
	var writers sync.WaitGroup
	for writer := range 4 {
		writers.Go(func() {
			for i := range 500 {
				from := (i*50 + writer*250) % len(keys)
				err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
					return b.queue.EnqueueMany(t.Context(), tx, "widgets", keys[from:from+50])
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
	if n := queryValue[int](b, `SELECT sum(generation) FROM mesh.work`); n != 100_000 {
		t.Fatalf("%d enqueues counted, want 100000", n)
	}
	full := queryValue[int](b, `SELECT pg_total_relation_size('mesh.work')`)
	rec, _ := scriptedReconciler("widgets", Done)
	r := b.newRunner(rec)
	b.drainQueue("widgets", r)
	b.exec(`VACUUM mesh.work`)
	heap := queryValue[int](b, `SELECT pg_relation_size('mesh.work')`)
	t.Logf("%d bytes with indexes after 100,000 enqueues, heap of %d bytes after the drain", full, heap)
	if full > 2<<20 {
		t.Errorf("%d bytes after 100,000 enqueues of 1,000 keys, want under 2 MiB", full)
	}
	if heap > 64<<10 {
		t.Errorf("%d bytes after the drain, want under 64 KiB", heap)
	}
}

// Every reconciler polls once a second even when idle, so an empty poll must be cheap.
func TestEmptyPollScansTableOnce(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for i := range 300 {
		b.enqueueAt("widgets", fmt.Sprint(i), time.Now().Add(time.Hour))
	}
	b.exec(`ANALYZE mesh.work`)
	shards, limits := make([]int16, Shards), make([]int, Shards)
	for i := range shards {
		shards[i], limits[i] = int16(i), 8
	}
	err := b.Tx(t.Context(), func(tx pgx.Tx) error {
		// Compare the scan counts before and after, because the counts may include scans by earlier
		// transactions.
		const scanCountSQL = `SELECT seq_scan + idx_scan FROM pg_stat_xact_user_tables WHERE relid = 'mesh.work'::regclass`
		var before, after int
		if err := tx.QueryRow(t.Context(), scanCountSQL).Scan(&before); err != nil {
			return err
		}
		rows, err := tx.Query(t.Context(), dueSQL, "widgets", shards, limits, pollBatch, nil)
		if err != nil {
			return err
		}
		keys, err := pgx.CollectRows(rows, pgx.RowToMap)
		if err != nil {
			return err
		}
		err = tx.QueryRow(t.Context(), scanCountSQL).Scan(&after)
		if scans := after - before; len(keys) != 0 || scans != 1 {
			t.Errorf("found %d keys with %d table scans, want 0 keys and 1 scan", len(keys), scans)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
