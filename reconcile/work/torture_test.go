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
	"github.com/mesh-control/mesh/internal/testenv"
)

// historySQL makes what the workers write and what is checked afterwards. A row knows its own
// transaction and what that saw, so that the order of commits can be told without a lock that
// would itself keep workers apart.
const historySQL = `
CREATE TABLE mesh.wanted (kind text, key text, version bigint, held bigint NOT NULL DEFAULT 0, PRIMARY KEY (kind, key));
CREATE SEQUENCE mesh.runs;
CREATE TABLE mesh.history (
  run bigint, what text, kind text, key text, version bigint,
  worker text, lease text, epoch bigint,
  id xid8 DEFAULT pg_current_xact_id(), seen pg_snapshot DEFAULT pg_current_snapshot());`

// The kinds of keys. Rows of the first are also deleted, which only its resync can heal; those of
// the second have none, so that whatever is lost there stays lost.
var tortured = map[string]string{"nodes": ShardNode, "pools": ShardPool, "alone": ShardNone}

const keysOfAKind = 200

// torturePlace is what a child is told instead of a place to stop at, with its name behind.
const torturePlace = "worker "

// torturedWorker is a worker process that writes down what it does until its input ends.
func torturedWorker(url, id string) int {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	pool, err := store.WaitOpen(ctx, url) // a pause may be longer than a connection takes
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
			for i := range keysOfAKind {
				if shardBy == ShardNode {
					keys = append(keys, fmt.Sprint(i))
				}
			}
			return keys, nil
		},
	}
	for name, shardBy := range tortured {
		config.Reconcilers = append(config.Reconcilers, Reconciler{Name: name, ShardBy: shardBy, Run: func(_ context.Context, run *Run, key string) (string, error) {
			err := recorded(run, id, name, key)
			if errors.Is(err, ErrFenced) {
				fmt.Println("fenced")
			}
			return Done, err
		}})
	}
	NewRunner(config).Serve(ctx)
	return 0
}

// recorded is a run: it reads what is wanted when it begins, and has done it when it ends. It
// ignores that it is cancelled, so that only the fence is left to stop it, and dawdles where a
// pause does most harm.
func recorded(run *Run, worker, kind, key string) error {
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

// undoneSQL counts the keys of which the last that was wanted has not been done.
const undoneSQL = `
SELECT count(*) FROM mesh.wanted AS w WHERE version > held AND NOT EXISTS (
  SELECT FROM mesh.history AS h WHERE what = 'end' AND (h.kind, h.key, h.version) = (w.kind, w.key, w.version))`

// violationsSQL lists what committed too late: the end of a run that the key's next run did not
// see when it began, and whatever was written under a lease that had passed on by then.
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

// victim is one worker process and what has been done to it.
type victim struct {
	process *os.Process // nil while it is dead
	paused  bool
}

// torture is a queue whose workers are killed and paused, and whose notifications are lost.
type torture struct {
	*bench
	url     string
	chance  *rand.Rand
	victims [16]victim
	fenced  atomic.Int64
	counts  struct{ wanted, runs, kills, pauses, deafened, deleted int }
}

func newTorture(t *testing.T) *torture {
	seed := testenv.SoakSeed(t)
	t.Logf("seed %d", seed)
	url := template.Database(t)
	w := &torture{
		bench:  &bench{Pool: open(t, url), t: t, queue: NewQueue("one"), log: &testenv.Buffer{}},
		url:    url,
		chance: rand.New(rand.NewPCG(seed, seed)),
	}
	w.exec(historySQL)
	w.reviveAll(t)
	return w
}

// start starts a dead worker under its old name.
func (w *torture) start(t *testing.T, i int) {
	process, _, lines := startChild(t, w.url, fmt.Sprintf("%sw%d", torturePlace, i))
	w.victims[i].process = process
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

// strike does something to one worker, or to what all depend on.
func (w *torture) strike(t *testing.T) {
	i := w.chance.IntN(len(w.victims))
	v := &w.victims[i]
	switch what := w.chance.IntN(10); {
	case what == 0:
		w.counts.deafened += one[int](w.bench, `
SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%'`)
	case what == 1:
		w.counts.deleted += one[int](w.bench, `
WITH gone AS (
  DELETE FROM mesh.work WHERE ctid = ANY (ARRAY(SELECT ctid FROM mesh.work WHERE kind = 'nodes' FOR UPDATE SKIP LOCKED)) RETURNING 1
) SELECT count(*) FROM gone`)
	case v.process == nil || v.paused:
		w.revive(t, i)
	case what < 5:
		w.counts.kills++
		if err := v.process.Kill(); err != nil {
			t.Fatal(err)
		}
		v.process = nil
	default:
		w.counts.pauses++
		pause(t, v.process)
		v.paused = true
	}
}

func (w *torture) revive(t *testing.T, i int) {
	v := &w.victims[i]
	if v.process == nil {
		w.start(t, i)
	} else if v.paused {
		if err := v.process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		v.paused = false
	}
}

func (w *torture) reviveAll(t *testing.T) {
	for i := range w.victims {
		w.revive(t, i)
	}
}

// want asks for new versions of keys until ctx ends, every other time without a notification:
// no loop of this process sends those that the queue owes after a commit.
func (w *torture) want(ctx context.Context, chance *rand.Rand) (wanted int) {
	silently := func(ctx context.Context, fn func(pgx.Tx) error) error { return Transact(ctx, w.Pool, fn) }
	for ctx.Err() == nil {
		kind := []string{"alone", "nodes", "pools", "nodes", "pools"}[chance.IntN(5)]
		var keys []string
		for range 1 + chance.IntN(10) {
			keys = append(keys, fmt.Sprint(chance.IntN(keysOfAKind)))
		}
		slices.Sort(keys)
		keys = slices.Compact(keys)
		transact := w.Tx
		if chance.IntN(2) == 0 {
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
			return wanted
		}
		wanted += len(keys)
		time.Sleep(time.Duration(chance.IntN(20)) * time.Millisecond)
	}
	return wanted
}

// round lets things go wrong for a while, and looks at what came of it when all is calm again.
func (w *torture) round(t *testing.T, length time.Duration) {
	ctx, cancel := context.WithTimeout(t.Context(), length)
	defer cancel()
	var writers sync.WaitGroup
	var wanted atomic.Int64
	for range 3 {
		chance := rand.New(rand.NewPCG(w.chance.Uint64(), 0))
		writers.Go(func() { wanted.Add(int64(w.want(ctx, chance))) })
	}
	for ctx.Err() == nil {
		w.strike(t)
		time.Sleep(time.Duration(w.chance.IntN(200)) * time.Millisecond)
	}
	writers.Wait()
	w.counts.wanted += int(wanted.Load())
	w.reviveAll(t)
	eventually(t, "the last that was wanted of every key was done", func() bool {
		return one[int](w.bench, undoneSQL) == 0
	})
	for _, violation := range one[[]string](w.bench, `SELECT coalesce(array_agg(v), '{}') FROM (`+violationsSQL+` LIMIT 20) AS v (v)`) {
		t.Error(violation)
	}
	w.counts.runs += one[int](w.bench, `SELECT count(*) FROM mesh.history WHERE what = 'end'`)
	w.exec(`UPDATE mesh.wanted SET held = version WHERE held < version`)
	w.exec(`TRUNCATE mesh.history`)
}

func (w *torture) report(t *testing.T) {
	takeovers := one[int](w.bench, `SELECT sum(epoch) FROM mesh.leases`)
	t.Logf("%d keys wanted, %d runs ended, %d leases taken, %d commits refused; %d workers killed, %d paused, %d listeners cut off, %d rows deleted",
		w.counts.wanted, w.counts.runs, takeovers, w.fenced.Load(),
		w.counts.kills, w.counts.pauses, w.counts.deafened, w.counts.deleted)
}

// Sixteen worker processes are killed, paused past their leases and started again, notifications
// are lost, and rows are deleted: the last that was wanted of every key is done, no key is run by
// two at once, and nobody whose lease has passed on commits.
func TestS2_125_128_129_140_SoakWorkersKilledAndPausedLoseNothing(t *testing.T) {
	t.Parallel()
	w := newTorture(t)
	soaking := testenv.Soaking(t, 1)
	for round := 0; soaking(round) && !t.Failed(); round++ {
		w.round(t, testenv.Scale(5*time.Second, 20*time.Second))
	}
	w.report(t)
}
