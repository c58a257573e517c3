package work

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// childVariable is the environment variable that makes the test binary run as a worker; see runChildWorker.
const childVariable = "MESH_WORK_TEST_CHILD"

func TestMain(m *testing.M) {
	if url := os.Getenv(childVariable); url != "" {
		os.Exit(runChildWorker(url))
	}
	testenv.Run(m)
}

// template is a migrated database with an adjustable clock.
var template = testenv.Migrated(func(ctx context.Context, pool *store.Pool) error {
	if err := store.Migrate(ctx, pool, "mesh", Migrations()); err != nil {
		return err
	}
	_, err := pool.Exec(ctx, `
CREATE TABLE mesh.test_clock (ahead interval NOT NULL);
INSERT INTO mesh.test_clock VALUES ('0');
CREATE OR REPLACE FUNCTION mesh.mesh_now() RETURNS timestamptz LANGUAGE sql STABLE
  AS $$ SELECT pg_catalog.statement_timestamp() + (SELECT ahead FROM mesh.test_clock) $$;
CREATE TABLE mesh.effects (id bigserial PRIMARY KEY, worker text, key text, epoch bigint);`)
	return err
})

func openPool(t testing.TB, url string) *store.Pool {
	t.Helper()
	pool, err := store.Open(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// fixture is a test database with a queue and the log output of its runners.
type fixture struct {
	*store.Pool
	t     testing.TB
	queue *Queue
	log   *testenv.Buffer

	checkedAt time.Time // of the last requireDueIn call, or the fixture's creation
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	return &fixture{Pool: openPool(t, template.Database(t)), t: t, queue: NewQueue("one"), log: &testenv.Buffer{}, checkedAt: time.Now()}
}

// newRunner returns a runner that is not started; the test runs work by calling [Runner.Tick].
func (b *fixture) newRunner(reconcilers ...Reconciler) *Runner {
	return NewRunner(b.runnerConfig("one", reconcilers...))
}

func (b *fixture) runnerConfig(id string, reconcilers ...Reconciler) Config {
	queue := b.queue
	if id != "one" {
		queue = NewQueue(id)
	}
	return Config{
		Store: b.Pool, Queue: queue, ID: id, Reconcilers: reconcilers,
		Log: slog.New(slog.NewTextHandler(b.log, &slog.HandlerOptions{Level: slog.LevelWarn})),
	}
}

// startRunner runs a runner in the background until the test ends or stop is called.
func (b *fixture) startRunner(config Config) (r *Runner, stop func()) {
	b.t.Helper()
	r = NewRunner(config)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		r.Serve(ctx)
	}()
	stop = func() {
		cancel()
		<-done
	}
	b.t.Cleanup(stop)
	return r, stop
}

func (b *fixture) enqueue(kind, key string) {
	b.t.Helper()
	b.enqueueAt(kind, key, time.Time{})
}

func (b *fixture) enqueueAt(kind, key string, at time.Time) {
	b.t.Helper()
	err := Transact(b.t.Context(), b.Pool, func(tx pgx.Tx) error {
		return b.queue.Enqueue(b.t.Context(), tx, kind, key, at)
	})
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *fixture) runDueKeys(r *Runner, reconciler string) int {
	b.t.Helper()
	n, err := r.Tick(b.t.Context(), reconciler)
	if err != nil {
		b.t.Fatal(err)
	}
	return n
}

// advanceClock moves the database's clock forward.
func (b *fixture) advanceClock(by time.Duration) {
	b.t.Helper()
	b.exec(`UPDATE mesh.test_clock SET ahead = ahead + $1`, by)
}

// drainQueue runs the named reconciler until no queued key is due. It fails the test after 20 rounds.
func (b *fixture) drainQueue(name string, runners ...*Runner) {
	b.t.Helper()
	for range 20 {
		ran := 0
		for _, r := range runners {
			ran += b.runDueKeys(r, name)
		}
		if ran == 0 {
			return
		}
	}
	b.t.Fatal("queue is not empty after 20 rounds")
}

func (b *fixture) exec(sql string, args ...any) {
	b.t.Helper()
	if _, err := b.Exec(b.t.Context(), sql, args...); err != nil {
		b.t.Fatal(err)
	}
}

// workRow is a row of mesh.work.
type workRow struct {
	generation int64
	dueIn      time.Duration
	attempts   int
	lastError  string
	due        time.Time
}

func (b *fixture) readQueueRow(kind, key string) (r workRow, ok bool) {
	b.t.Helper()
	err := b.QueryRow(b.t.Context(), `
SELECT generation, due - mesh.mesh_now(), attempts, coalesce(last_error, ''), due
FROM mesh.work WHERE kind = $1 AND key = $2`, kind, key).Scan(&r.generation, &r.dueIn, &r.attempts, &r.lastError, &r.due)
	if errors.Is(err, pgx.ErrNoRows) {
		return r, false
	}
	if err != nil {
		b.t.Fatal(err)
	}
	return r, true
}

// requireDueIn fails the test unless the time until the key is due is approximately wantDelay.
func (b *fixture) requireDueIn(kind, key string, wantDelay time.Duration) {
	b.t.Helper()
	r, ok := b.readQueueRow(kind, key)
	if !ok {
		b.t.Fatalf("%s %s is not queued, want due in %s", kind, key, wantDelay)
	}
	// Allow for the time that has passed since the row was written, which was after the previous check.
	tolerance := max(900*time.Millisecond, time.Since(b.checkedAt))
	b.checkedAt = time.Now()
	if r.dueIn > wantDelay || r.dueIn < wantDelay-tolerance {
		b.t.Fatalf("%s %s is due in %s, want %s", kind, key, r.dueIn, wantDelay)
	}
}

func queryValue[T any](b *fixture, sql string, args ...any) T {
	b.t.Helper()
	var v T
	if err := b.QueryRow(b.t.Context(), sql, args...).Scan(&v); err != nil {
		b.t.Fatal(err)
	}
	return v
}

// eventually polls until the condition holds, and fails the test after a minute.
func eventually(t testing.TB, description string, ok func() bool) {
	t.Helper()
	testenv.Eventually(t, testenv.Timeout, description, ok)
}

// scriptedReconciler returns a fake reconciler and a log of the keys it is called with. Each call uses the
// next value in results; the last value repeats. A string or an error is returned, and any other value causes
// a panic.
func scriptedReconciler(name string, results ...any) (Reconciler, *[]string) {
	var mu sync.Mutex
	keys := &[]string{}
	n := 0
	return Reconciler{Name: name, ShardBy: ShardNone, Run: func(_ context.Context, _ *Run, key string) (string, error) {
		mu.Lock()
		defer mu.Unlock()
		*keys = append(*keys, key)
		result := results[min(n, len(results)-1)]
		n++
		switch a := result.(type) {
		case error:
			return "", a
		case string:
			return a, nil
		}
		panic(fmt.Sprint(result))
	}}, keys
}
