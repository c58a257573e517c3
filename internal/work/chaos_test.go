package work

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// historySQL creates the tables in which workers record their runs. Each row stores its PostgreSQL
// transaction ID and snapshot, from which the test derives the commit order. Using a lock to order the rows
// would serialise the workers and hide races.
const historySQL = `
CREATE TABLE mesh.wanted (kind text, key text, version bigint, held bigint NOT NULL DEFAULT 0, PRIMARY KEY (kind, key));
CREATE SEQUENCE mesh.runs;
CREATE TABLE mesh.history (
  run bigint, what text, kind text, key text, version bigint,
  worker text, lease text, epoch bigint,
  id xid8 DEFAULT pg_current_xact_id(), seen pg_snapshot DEFAULT pg_current_snapshot());`

// chaosKinds maps each reconciler in the test to its sharding mode. The test randomly deletes queue rows of
// the "nodes" reconciler, to check that the periodic resync restores them. The other reconcilers run without
// resync, so that the test notices if the queue loses one of their keys.
var chaosKinds = map[string]string{"nodes": ShardNode, "pools": ShardPool, "alone": ShardNone}

const keysPerKind = 200

// chaosWorkerPrefix makes a child test process run runChaosWorker. To start one, pass this prefix followed by
// a worker ID to startWorkerProcess.
const chaosWorkerPrefix = "worker "

// runChaosWorker runs a queue worker until stdin is closed. The worker records each reconciler run in the
// database.
func runChaosWorker(url, id string) int {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	pool, err := store.WaitOpen(ctx, url) // retry, because the test may freeze this process for longer than the connect timeout
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer pool.Close()
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	config := Config{
		Store: pool, Queue: NewQueue(id), ID: id, Concurrency: 4,
		LeaseTTL: 2 * childTTL, FenceIdle: childIdle, Resync: 2 * time.Second,
		Keys: func(_ context.Context, shardBy string) (keys []string, err error) {
			for i := range keysPerKind {
				if shardBy == ShardNode {
					keys = append(keys, fmt.Sprint(i))
				}
			}
			return keys, nil
		},
	}
	for name, shardBy := range chaosKinds {
		config.Reconcilers = append(config.Reconcilers, Reconciler{Name: name, ShardBy: shardBy, Run: func(_ context.Context, run *Run, key string) (string, error) {
			err := recordRun(run, id, name, key)
			if errors.Is(err, ErrFenced) {
				fmt.Println("fenced")
			}
			return Done, err
		}})
	}
	NewRunner(config).Serve(ctx)
	return 0
}

// recordRun logs the start and end of a reconciler run in the mesh.history table, along with the key's
// version from mesh.wanted.
//
// It ignores cancellation on purpose: the database's lease check alone must stop a worker that has lost its
// lease. It also sleeps inside a transaction, so that a transaction is likely to be open when the test pauses
// the worker.
func recordRun(run *Run, worker, kind, key string) error {
	ctx := context.Background()
	var number, version int64
	err := run.Tx(ctx, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, `
INSERT INTO mesh.history (run, what, kind, key, version, worker, lease, epoch)
SELECT nextval('mesh.runs'), 'begin', $1, $2, coalesce((SELECT version FROM mesh.wanted WHERE kind = $1 AND key = $2), 0), $3, $4, $5
RETURNING run, version`, kind, key, worker, run.Lease, run.Epoch).Scan(&number, &version)
	})
	if err != nil {
		return err
	}
	return run.Tx(ctx, func(tx pgx.Tx) error {
		time.Sleep(time.Duration(number%5) * time.Millisecond) // vary how long the transaction is open
		_, err := tx.Exec(ctx, `
INSERT INTO mesh.history (run, what, kind, key, version, worker, lease, epoch) VALUES ($1, 'end', $2, $3, $4, $5, $6, $7)`,
			number, kind, key, version, worker, run.Lease, run.Epoch)
		return err
	})
}

// unprocessedSQL counts the work queue keys whose most recent request no worker has processed.
const unprocessedSQL = `
SELECT count(*) FROM mesh.wanted AS w WHERE version > held AND NOT EXISTS (
  SELECT FROM mesh.history AS h WHERE what = 'end' AND (h.kind, h.key, h.version) = (w.kind, w.key, w.version))`

// violationsSQL lists commits that lease fencing should have prevented: overlapping runs of one key, and
// writes made after the writer's lease was taken over.
const violationsSQL = `
SELECT format('%s of %s %s by %s under %s at epoch %s came after the %s by %s at epoch %s',
  old.what, old.kind, old.key, old.worker, old.lease, old.epoch, new.what, new.worker, new.epoch)
FROM mesh.history AS old JOIN mesh.history AS new ON old.kind = new.kind AND old.key = new.key
WHERE old.what = 'end' AND new.what = 'begin' AND old.run < new.run AND NOT pg_visible_in_snapshot(old.id, new.seen)
UNION ALL
SELECT format('%s of %s %s by %s under %s at epoch %s came after epoch %s had begun',
  old.what, old.kind, old.key, old.worker, old.lease, old.epoch, new.epoch)
FROM mesh.history AS old JOIN mesh.history AS new ON old.lease = new.lease
WHERE old.epoch < new.epoch AND NOT pg_visible_in_snapshot(old.id, new.seen)`

// workerProcess is the state of one child worker.
type workerProcess struct {
	process *os.Process // nil after a kill
	paused  bool
}

// chaosTest kills and pauses a queue's workers and drops its notifications.
type chaosTest struct {
	*fixture
	url     string
	random  *rand.Rand
	workers [16]workerProcess
	fenced  atomic.Int64
	counts  struct{ wanted, runs, kills, pauses, disconnected, deleted int }
}

func newChaosTest(t *testing.T) *chaosTest {
	seed := testenv.SoakSeed(t)
	t.Logf("seed %d", seed)
	url := template.Database(t)
	w := &chaosTest{
		fixture: &fixture{Pool: openPool(t, url), t: t, queue: NewQueue("one"), log: &testenv.Buffer{}},
		url:     url,
		random:  rand.New(rand.NewPCG(seed, seed)),
	}
	w.exec(historySQL)
	w.reviveAll(t)
	return w
}

// startWorker starts or restarts worker i, always with the same ID.
func (w *chaosTest) startWorker(t *testing.T, i int) {
	process, _, lines := startWorkerProcess(t, w.url, fmt.Sprintf("%sw%d", chaosWorkerPrefix, i))
	w.workers[i].process = process
	go func() {
		for line := range lines {
			if line == "fenced" {
				w.fenced.Add(1)
			} else {
				t.Errorf("worker %d: %s", i, line)
			}
		}
	}()
}

// injectFault randomly disconnects the listeners, deletes queue rows, or kills, pauses or revives one worker.
func (w *chaosTest) injectFault(t *testing.T) {
	i := w.random.IntN(len(w.workers))
	v := &w.workers[i]
	switch fault := w.random.IntN(10); {
	case fault == 0:
		w.counts.disconnected += queryValue[int](w.fixture, `
SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%'`)
	case fault == 1:
		w.counts.deleted += queryValue[int](w.fixture, `
WITH gone AS (
  DELETE FROM mesh.work WHERE ctid = ANY (ARRAY(SELECT ctid FROM mesh.work WHERE kind = 'nodes' FOR UPDATE SKIP LOCKED)) RETURNING 1
) SELECT count(*) FROM gone`)
	case v.process == nil || v.paused:
		w.reviveWorker(t, i)
	case fault < 5:
		w.counts.kills++
		if err := v.process.Kill(); err != nil {
			t.Fatal(err)
		}
		v.process = nil
	default:
		w.counts.pauses++
		pauseProcess(t, v.process)
		v.paused = true
	}
}

func (w *chaosTest) reviveWorker(t *testing.T, i int) {
	v := &w.workers[i]
	if v.process == nil {
		w.startWorker(t, i)
	} else if v.paused {
		if err := v.process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		v.paused = false
	}
}

func (w *chaosTest) reviveAll(t *testing.T) {
	for i := range w.workers {
		w.reviveWorker(t, i)
	}
}

// generateWork increments the desired version of random keys and enqueues them, until ctx is done.
//
// About half of the transactions send no PostgreSQL NOTIFY, so workers must find their keys by polling. These
// use Transact, which leaves notifying to a notifyLoop that this process does not run.
func (w *chaosTest) generateWork(ctx context.Context, random *rand.Rand) (requestCount int) {
	silently := func(ctx context.Context, fn func(pgx.Tx) error) error { return Transact(ctx, w.Pool, fn) }
	for ctx.Err() == nil {
		kind := []string{"alone", "nodes", "pools", "nodes", "pools"}[random.IntN(5)]
		var keys []string
		for range 1 + random.IntN(10) {
			keys = append(keys, fmt.Sprint(random.IntN(keysPerKind)))
		}
		slices.Sort(keys)
		keys = slices.Compact(keys)
		transact := w.Tx
		if random.IntN(2) == 0 {
			transact = silently
		}
		err := transact(w.t.Context(), func(tx pgx.Tx) error {
			_, err := tx.Exec(w.t.Context(), `
INSERT INTO mesh.wanted AS w (kind, key, version) SELECT $1, key, 1 FROM unnest($2::text[]) AS key
ON CONFLICT (kind, key) DO UPDATE SET version = w.version + 1`, kind, keys)
			if err != nil {
				return err
			}
			return w.queue.EnqueueMany(w.t.Context(), tx, kind, keys)
		})
		if err != nil {
			w.t.Error(err)
			return requestCount
		}
		requestCount += len(keys)
		time.Sleep(time.Duration(random.IntN(20)) * time.Millisecond)
	}
	return requestCount
}

// runFaultRound injects faults for the given duration, revives all workers and checks the history.
func (w *chaosTest) runFaultRound(t *testing.T, length time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), length)
	defer cancel()
	var writers sync.WaitGroup
	var wanted atomic.Int64
	for range 3 {
		random := rand.New(rand.NewPCG(w.random.Uint64(), 0))
		writers.Go(func() { wanted.Add(int64(w.generateWork(ctx, random))) })
	}
	for ctx.Err() == nil {
		w.injectFault(t)
		time.Sleep(time.Duration(w.random.IntN(200)) * time.Millisecond)
	}
	writers.Wait()
	w.counts.wanted += int(wanted.Load())
	w.reviveAll(t)
	eventually(t, "the latest version of every key is processed", func() bool {
		return queryValue[int](w.fixture, unprocessedSQL) == 0
	})
	for _, violation := range queryValue[[]string](w.fixture, `SELECT coalesce(array_agg(v), '{}') FROM (`+violationsSQL+` LIMIT 20) AS v (v)`) {
		t.Error(violation)
	}
	w.counts.runs += queryValue[int](w.fixture, `SELECT count(*) FROM mesh.history WHERE what = 'end'`)
	w.exec(`UPDATE mesh.wanted SET held = version WHERE held < version`)
	w.exec(`TRUNCATE mesh.history`)
}

func (w *chaosTest) logTotals(t *testing.T) {
	takeovers := queryValue[int](w.fixture, `SELECT sum(epoch) FROM mesh.leases`)
	t.Logf("%d keys enqueued, %d runs, %d leases acquired, %d commits fenced; %d workers killed, %d paused, %d listeners dropped, %d rows deleted",
		w.counts.wanted, w.counts.runs, takeovers, w.fenced.Load(),
		w.counts.kills, w.counts.pauses, w.counts.disconnected, w.counts.deleted)
}

// Sixteen worker processes are killed, restarted, and paused until their leases expire. Meanwhile, the test
// drops notifications and deletes queue rows. The latest version of every key must still be processed, runs
// of one key must not overlap, and no worker may commit after losing its lease.
func TestSoakQueueSurvivesKilledAndPausedWorkers(t *testing.T) {
	t.Parallel()
	w := newChaosTest(t)
	soaking := testenv.Soaking(t, 1)
	for round := 0; soaking(round) && !t.Failed(); round++ {
		w.runFaultRound(t, testenv.Scale(5*time.Second, 20*time.Second))
	}
	w.logTotals(t)
}
