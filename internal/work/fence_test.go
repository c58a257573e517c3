package work

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// The child process's lease TTL and idle transaction timeout. The timeout is much longer, so that the child's
// transaction stays open after its lease expires. In that window, only the transaction's lock on the lease
// stops another worker from taking the lease.
const (
	childTTL  = time.Second
	childIdle = 6 * time.Second
)

// runChildWorker is the main function of a child process that reconciles one work queue key. At the
// breakpoint named in its environment, it prints a line and waits for a line on stdin.
func runChildWorker(url string) int {
	breakpoint := os.Getenv(childVariable + "_PLACE")
	if id, ok := strings.CutPrefix(breakpoint, chaosWorkerPrefix); ok {
		return runChaosWorker(url, id)
	}
	ctx := context.Background()
	pool, err := store.Open(ctx, url)
	if err != nil {
		fmt.Println(err)
		return 1
	}
	defer pool.Close()
	input := bufio.NewReader(os.Stdin)
	wait := func(here string) {
		if here == breakpoint {
			fmt.Println(here)
			_, _ = input.ReadString('\n')
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	NewRunner(Config{
		Store: pool, Queue: NewQueue("child"), ID: "child", LeaseTTL: childTTL, FenceIdle: childIdle,
		Reconcilers: []Reconciler{{Name: "widgets", ShardBy: ShardNone, Run: func(_ context.Context, run *Run, key string) (string, error) {
			defer cancel()
			wait("before")
			// Ignore cancellation, so that only the transaction's lease check can stop the write.
			err := run.Tx(context.Background(), func(tx pgx.Tx) error {
				if err := insertSideEffectRow(tx, "child", key, run.Epoch); err != nil {
					return err
				}
				wait("within")
				return nil
			})
			fmt.Printf("end: %v\n", err)
			return Done, err
		}}},
	}).Serve(ctx)
	return 0
}

func insertSideEffectRow(tx pgx.Tx, worker, key string, epoch int64) error {
	_, err := tx.Exec(context.Background(), `INSERT INTO mesh.effects (worker, key, epoch) VALUES ($1, $2, $3)`, worker, key, epoch)
	return err
}

// A worker that has lost its lease must not be able to commit. The test pauses a worker with SIGSTOP, lets a
// second worker take over the expired lease, and resumes the first.
//
// The pause happens either before or during a transaction. An open transaction delays the takeover, because
// it holds the lease's lock.
func TestWorkerPausedPastLeaseCannotCommit(t *testing.T) {
	t.Parallel()
	for _, breakpoint := range []string{"within", "before"} {
		t.Run(breakpoint, func(t *testing.T) {
			t.Parallel()
			url := template.Database(t)
			b := &fixture{Pool: openPool(t, url), t: t, queue: NewQueue("one"), log: &testenv.Buffer{}}
			b.enqueue("widgets", "a")

			process, stdin, lines := startWorkerProcess(t, url, breakpoint)
			if line := <-lines; line != breakpoint {
				t.Fatalf("child printed %q, want %q", line, breakpoint)
			}
			pauseProcess(t, process)

			successor, epochs := make(chan struct{}, 1), make(chan int64, 1)
			config := b.runnerConfig("one", Reconciler{Name: "widgets", ShardBy: ShardNone, Run: func(ctx context.Context, run *Run, key string) (string, error) {
				err := run.Tx(ctx, func(tx pgx.Tx) error { return insertSideEffectRow(tx, "successor", key, run.Epoch) })
				if err == nil {
					epochs <- run.Epoch
					trySignal(successor)
				}
				return Done, err
			}})
			config.LeaseTTL = childTTL
			b.startRunner(config)
			select {
			case <-successor:
			case <-time.After(time.Minute):
				t.Fatal("timed out waiting for the lease takeover")
			}

			if err := process.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
			fmt.Fprintln(stdin)
			if end := <-lines; !strings.HasPrefix(end, "end: ") || end == "end: <nil>" {
				t.Errorf("the paused worker ended with %q, want an error", end)
			} else if breakpoint == "before" && !strings.Contains(end, ErrFenced.Error()) {
				t.Errorf("the paused worker ended with %q, want it fenced", end)
			}
			if n := queryValue[int](b, `SELECT count(*) FROM mesh.effects WHERE worker = 'child'`); n != 0 {
				t.Errorf("the paused worker left %d rows", n)
			}
			if epoch := <-epochs; epoch < 2 { // the lease epoch may exceed 2 if the second worker also lost the lease briefly
				t.Errorf("successor's epoch = %d, want at least 2", epoch)
			}
		})
	}
}

func startWorkerProcess(t *testing.T, url, breakpoint string) (*os.Process, io.Writer, <-chan string) {
	t.Helper()
	cmd := exec.Command(os.Args[0], "-test.run=^$")
	cmd.Env = append(os.Environ(), childVariable+"="+url, childVariable+"_PLACE="+breakpoint)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := make(chan string, 8)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for s := bufio.NewScanner(out); s.Scan(); {
			lines <- s.Text()
		}
		close(lines)
		_ = cmd.Wait()
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGCONT)
		_ = cmd.Process.Kill()
		<-ended
	})
	return cmd.Process, in, lines
}

// pauseProcess sends SIGSTOP and waits until the process has stopped.
func pauseProcess(t *testing.T, process *os.Process) {
	t.Helper()
	if err := process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the process stopped", func() bool {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", process.Pid))
		return err == nil && strings.Contains(string(stat), ") T ")
	})
}

// sqlTracer records the statements sent on a connection.
type sqlTracer struct{ seen chan string }

func (s sqlTracer) TraceQueryStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceQueryStartData) context.Context {
	s.seen <- data.SQL
	return ctx
}

func (sqlTracer) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData) {}

func (sqlTracer) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return ctx
}

func (s sqlTracer) TraceBatchQuery(_ context.Context, _ *pgx.Conn, data pgx.TraceBatchQueryData) {
	s.seen <- data.SQL
}

func (sqlTracer) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData) {}

func TestEveryRunTransactionStartsWithFence(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	trace := sqlTracer{seen: make(chan string, 1000)}
	config, err := pgxpool.ParseConfig(b.Pool.Config().ConnString())
	if err != nil {
		t.Fatal(err)
	}
	config.ConnConfig.Tracer = trace
	traced, err := pgxpool.NewWithConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer traced.Close()
	runner := b.runnerConfig("one", Reconciler{Name: "widgets", ShardBy: ShardNode, Run: func(ctx context.Context, run *Run, key string) (string, error) {
		for range 2 {
			if err := run.Tx(ctx, func(tx pgx.Tx) error { return insertSideEffectRow(tx, "one", key, run.Epoch) }); err != nil {
				return "", err
			}
		}
		return Done, nil
	}})
	runner.Store = &store.Pool{Pool: traced}
	b.enqueue("widgets", "a")
	b.runDueKeys(NewRunner(runner), "widgets")
	close(trace.seen)
	transactions, acks := 0, 0
	for sql := range trace.seen {
		if sql == ackBatchSQL {
			acks++ // marking keys as done needs no transaction, because this statement checks the lease itself
		}
		if !strings.HasPrefix(strings.ToLower(sql), "begin") {
			continue
		}
		transactions++
		if next := <-trace.seen; next != fenceSQL {
			t.Errorf("first statement of transaction %d = %s, want the fence", transactions, next)
		}
	}
	if transactions != 2 || acks != 1 {
		t.Errorf("%d transactions and %d acknowledgements, want 2 and 1", transactions, acks)
	}
}

// A worker whose lease was taken over must leave the key's queue row unchanged, whatever the outcome of its
// run.
func TestWorkerThatLostLeaseRecordsNoOutcome(t *testing.T) {
	t.Parallel()
	for name, result := range map[string]any{"DONE": Done, "SYNC_AGAIN": SyncAgain, "error": errors.New("broken")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			rec, _ := scriptedReconciler("widgets", result)
			rec.ShardBy = ShardNode
			inner := rec.Run
			rec.Run = func(ctx context.Context, run *Run, key string) (string, error) {
				b.advanceClock(time.Minute)
				// A second worker takes over the shard lease. It runs a different reconciler, so it does not
				// process the key.
				b.runDueKeys(NewRunner(b.runnerConfig("two", noopReconciler("gadgets", ShardNode, ""))), "gadgets")
				return inner(ctx, run, key)
			}
			b.enqueue("widgets", "a")
			before, _ := b.readQueueRow("widgets", "a")
			b.runDueKeys(b.newRunner(rec), "widgets")
			after, ok := b.readQueueRow("widgets", "a")
			if !ok || !after.due.Equal(before.due) || after.attempts != 0 {
				t.Errorf("row changed from %+v to %+v (exists: %v), want it unchanged", before, after, ok)
			}
		})
	}
}

func TestLeaseHasOneHolderAndIncreasingEpoch(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a, z := NewLeases(b.Pool, "a", time.Minute), NewLeases(b.Pool, "z", time.Minute)
	acquire := func(l *Leases, want bool) int64 {
		t.Helper()
		epoch, ok, err := l.Acquire(t.Context(), "vault", time.Minute)
		if err != nil || ok != want {
			t.Fatalf("acquire by %s: %v, %v; want %v", l.holder, ok, err, want)
		}
		return epoch
	}
	first := acquire(a, true)
	acquire(z, false)
	if again := acquire(a, true); again != first {
		t.Errorf("renewing moved the epoch from %d to %d", first, again)
	}
	b.advanceClock(2 * time.Minute)
	second := acquire(z, true)
	acquire(a, false)
	// A former holder cannot release the lease.
	if err := a.Release(t.Context(), "vault", first); err != nil {
		t.Fatal(err)
	}
	acquire(a, false)
	if err := z.Release(t.Context(), "vault", second); err != nil {
		t.Fatal(err)
	}
	third := acquire(a, true)
	if first >= second || second >= third {
		t.Errorf("epochs = %d, %d, %d; want strictly increasing", first, second, third)
	}
}

func TestFenceRejectsStaleHolder(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	a, z := NewLeases(b.Pool, "a", time.Minute), NewLeases(b.Pool, "z", time.Minute)
	write := func(l *Leases, epoch int64) error {
		return Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
			if err := insertSideEffectRow(tx, l.holder, "k", epoch); err != nil {
				return err
			}
			return l.Fence(t.Context(), tx, "vault", epoch)
		})
	}
	first, _, err := a.Acquire(t.Context(), "vault", time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	b.advanceClock(2 * time.Minute)
	// The holder of an expired lease can still write until another holder takes the lease over.
	if err := write(a, first); err != nil {
		t.Fatal(err)
	}
	second, ok, err := z.Acquire(t.Context(), "vault", time.Minute)
	if err != nil || !ok {
		t.Fatal(ok, err)
	}
	if err := write(a, first); !errors.Is(err, ErrFenced) {
		t.Errorf("stale holder: error = %v, want ErrFenced", err)
	}
	if err := write(z, second); err != nil {
		t.Error(err)
	}
	if n := queryValue[int](b, `SELECT count(*) FROM mesh.effects WHERE worker = 'a'`); n != 1 {
		t.Errorf("the stale holder has %d rows, want the 1 from before", n)
	}
}

func TestAfterCommitWaitsForOutermostCommit(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	ran := 0
	err := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		err := pgx.BeginFunc(t.Context(), tx, func(inner pgx.Tx) error {
			AfterCommit(inner, func() { ran++ })
			return nil
		})
		if ran != 0 {
			t.Error("hook ran when the savepoint was released")
		}
		return err
	})
	if err != nil || ran != 1 {
		t.Fatalf("hook ran %d times (%v), want once", ran, err)
	}
}

func TestAfterCommitDoesNotRunOnRollback(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	ran, failure := 0, errors.New("no")
	hook := func() { ran++ }
	outer := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		AfterCommit(tx, hook)
		return failure
	})
	inner := Transact(t.Context(), b.Pool, func(tx pgx.Tx) error {
		err := pgx.BeginFunc(t.Context(), tx, func(savepoint pgx.Tx) error {
			AfterCommit(savepoint, hook)
			return failure
		})
		if !errors.Is(err, failure) {
			t.Error(err)
		}
		return nil
	})
	if !errors.Is(outer, failure) || inner != nil || ran != 0 {
		t.Fatalf("hook ran %d times (%v, %v), want never", ran, outer, inner)
	}
}

// newExpiredLease returns a lease "vault" that its holder can still fence on, and that another can take over.
func (b *fixture) newExpiredLease() (holder *Leases, epoch int64) {
	b.t.Helper()
	holder = NewLeases(b.Pool, "one", time.Hour)
	epoch, ok, err := holder.Acquire(b.t.Context(), "vault", time.Minute)
	if err != nil || !ok {
		b.t.Fatalf("Acquire() = %v, %v; want the lease", ok, err)
	}
	b.advanceClock(time.Hour)
	return holder, epoch
}

func (b *fixture) begin(level pgx.TxIsoLevel) pgx.Tx {
	b.t.Helper()
	tx, err := b.BeginTx(b.t.Context(), pgx.TxOptions{IsoLevel: level})
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = tx.Rollback(context.Background()) })
	return tx
}

func TestFenceBlocksTakeoverWithoutWriting(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	holder, epoch := b.newExpiredLease()
	tx := b.begin(pgx.ReadCommitted)
	if err := holder.Fence(t.Context(), tx, "vault", epoch); err != nil {
		t.Fatal(err)
	}
	var wrote bool
	if err := tx.QueryRow(t.Context(), `SELECT pg_current_xact_id_if_assigned() IS NOT NULL`).Scan(&wrote); err != nil || wrote {
		t.Errorf("the transaction has written = %v, %v; want false", wrote, err)
	}
	successor := NewLeases(b.Pool, "two", time.Hour)
	if _, ok, err := successor.Acquire(t.Context(), "vault", time.Minute); err != nil || ok {
		t.Fatalf("Acquire() during the transaction = %v, %v; want false", ok, err)
	}
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	if next, _, err := successor.Acquire(t.Context(), "vault", time.Minute); err != nil || next != epoch+1 {
		t.Errorf("Acquire() after the transaction = epoch %d, %v; want %d", next, err, epoch+1)
	}
}

func TestFenceFailsAfterWaitingForTakeover(t *testing.T) {
	t.Parallel()
	for level, isRefusal := range map[pgx.TxIsoLevel]func(error) bool{
		pgx.ReadCommitted: func(err error) bool { return errors.Is(err, ErrFenced) },
		pgx.RepeatableRead: func(err error) bool {
			failure, ok := errors.AsType[*pgconn.PgError](err)
			return ok && failure.Code == "40001" // serialization_failure
		},
	} {
		t.Run(string(level), func(t *testing.T) {
			b := newFixture(t)
			holder, epoch := b.newExpiredLease()
			takeover := b.begin(pgx.ReadCommitted)
			if _, err := takeover.Exec(t.Context(), leaseTakeSQL, []string{"vault"}, "two", time.Minute, nil); err != nil {
				t.Fatal(err)
			}
			tx := b.begin(level)
			pid := tx.Conn().PgConn().PID()
			result := make(chan error, 1)
			go func() { result <- holder.Fence(t.Context(), tx, "vault", epoch) }()
			eventually(t, "the fence waits", func() bool { return queryValue[bool](b, `SELECT pg_blocking_pids($1) <> '{}'`, pid) })
			if err := takeover.Commit(t.Context()); err != nil {
				t.Fatal(err)
			}
			if err := <-result; !isRefusal(err) {
				t.Errorf("Fence() = %v, want a refusal", err)
			}
		})
	}
}
