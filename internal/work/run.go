package work

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/jackc/pgx/v5"
)

var (
	//go:embed sql/ack_batch.sql
	ackBatchSQL string
	//go:embed sql/finish_delete.sql
	finishDeleteSQL string
	//go:embed sql/finish_move.sql
	finishMoveSQL string
)

// errPanic is wrapped by the error of a run that panicked.
var errPanic = errors.New("panic")

// reconcileItem runs the reconciler for one queue item. A finished, non-periodic item is sent to the toAck
// channel, to be deleted from the queue in a batch. A timer's successful run leaves no record. Any other outcome
// is recorded immediately.
func (r *Runner) reconcileItem(ctx context.Context, l *reconcilerState, c queueItem, toAck chan<- queueItem) {
	// The lease may have been lost while the item waited for a free concurrency slot.
	if held, ok := r.member.activeLease(c.lease); !ok || held != c.held {
		l.markNotRunning(c.key, true)
		return
	}
	runCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.held.ctx, cancel)()

	run := &Run{Shard: c.shard, Lease: c.lease, Epoch: c.held.epoch, Batch: c.batch}
	if l.ShardBy == ShardNone {
		run.Shard = -1
	}
	run.Tx = func(ctx context.Context, fn func(tx pgx.Tx) error) error {
		return r.runTxIfLeaseHeld(ctx, c, fn)
	}
	started := time.Now()
	outcome, err := callReconciler(runCtx, l, run, c.key)
	// A run interrupted by shutdown or a lost lease does not count as a failure. Its key stays in the queue
	// and is retried without backoff.
	if (err != nil && runCtx.Err() != nil) || errors.Is(err, ErrFenced) {
		r.config.Observe(l.Name, "fenced", time.Since(started))
		if errors.Is(err, ErrFenced) {
			r.member.dropLease(c.lease, c.held)
		}
		l.markNotRunning(c.key, true)
		return
	}
	if err == nil && outcome != Done && outcome != SyncAgain {
		err = fmt.Errorf("reconciler outcome %q is neither %s nor %s", outcome, Done, SyncAgain)
	}
	if err != nil {
		outcome = "error"
		r.config.Log.Warn("reconciler failed", "reconciler", l.Name, "key", c.key,
			"attempts", c.attempts+1, "error", err)
	}
	r.config.Observe(l.Name, outcome, time.Since(started))
	every, periodic := l.repeatInterval(c.key)
	l.timers.reset(c.key, every)
	switch {
	case outcome == Done && !periodic:
		toAck <- c
	case outcome == Done && c.byTimer:
		l.markNotRunning(c.key, false)
	default:
		r.recordOutcome(ctx, l, c, outcome, err)
	}
}

// callReconciler calls l.Run and converts a panic into an error with a stack trace.
func callReconciler(ctx context.Context, l *reconcilerState, run *Run, key string) (outcome string, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v\n%s", errPanic, p, debug.Stack())
		}
	}()
	return l.Run(ctx, run, key)
}

// runTxIfLeaseHeld runs fn in a transaction, after verifying that this worker still holds the queue item's
// lease. The lease stays locked until the transaction ends.
func (r *Runner) runTxIfLeaseHeld(ctx context.Context, c queueItem, fn func(tx pgx.Tx) error) error {
	return Transact(ctx, r.config.Store, func(tx pgx.Tx) error {
		if err := r.leases.Fence(ctx, tx, c.lease, c.held.epoch); err != nil {
			return err
		}
		return fn(tx)
	})
}

// contextForRecordingOutcome returns a context for saving a reconciler's result. It is not cancelled with
// ctx, so that completed work is still recorded during shutdown.
func (r *Runner) contextForRecordingOutcome(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), r.config.LeaseTTL)
}

// deleteFinishedItems removes finished items from the work queue. It skips any item whose row changed during
// the run, for example because it was enqueued again. The caller must pass the skipped items to
// recordOutcome.
func (r *Runner) deleteFinishedItems(ctx context.Context, l *reconcilerState, done []queueItem) (notDeleted []queueItem) {
	ctx, cancel := r.contextForRecordingOutcome(ctx)
	defer cancel()
	n := len(done)
	leases, keys, shards := make([]string, n), make([]string, n), make([]int, n)
	epochs, generations, due := make([]int64, n), make([]int64, n), make([]time.Time, n)
	for i, c := range done {
		leases[i], epochs[i], keys[i], generations[i], due[i], shards[i] = c.lease, c.held.epoch, c.key, c.generation, c.due, c.shard
	}
	deleted := map[string]bool{}
	err := queryIndexed(ctx, r.config.Store, func(rows pgx.Rows) error {
		var key string
		_, err := pgx.ForEachRow(rows, []any{&key}, func() error {
			deleted[key] = true
			return nil
		})
		return err
	}, ackBatchSQL, l.Name, leases, epochs, keys, generations, due, shards)
	if err != nil {
		r.config.Log.Warn("failed to record reconciler outcome", "reconciler", l.Name, "keys", n, "error", err)
		for _, c := range done {
			l.markNotRunning(c.key, true)
		}
		return nil
	}
	for _, c := range done {
		if deleted[c.key] {
			l.markNotRunning(c.key, false)
		} else {
			notDeleted = append(notDeleted, c)
		}
	}
	return notDeleted
}

// recordOutcome updates an item's queue row after a run. A finished item is deleted. An item that is
// unfinished, or was enqueued again, is rescheduled. Nothing is written if this worker has lost its lease.
func (r *Runner) recordOutcome(ctx context.Context, l *reconcilerState, c queueItem, outcome string, failure error) {
	defer l.markNotRunning(c.key, true)
	var delay time.Duration
	var attempts int
	var message *string
	every, periodic := l.repeatInterval(c.key)
	switch {
	case failure != nil:
		attempts = c.attempts + 1
		delay = Backoff(attempts)
		text := truncate(failure.Error(), 2000)
		message = &text
	case outcome == SyncAgain:
		delay = syncAgainDelay
	case l.timers.has(c.key):
		delay = every + timerFallback
	case periodic:
		delay = every
	}
	ctx, cancel := r.contextForRecordingOutcome(ctx)
	defer cancel()
	// These statements lock the key's queue row, so send them in one round trip. If this process were paused
	// between two round trips, it would keep the lock and block every attempt to enqueue the key.
	lease, epoch := c.lease, c.held.epoch
	var batch pgx.Batch
	batch.Queue(fenceSQL, r.leases.leaseCheckQueryArgs(lease, epoch)...)
	batch.Queue(useIndexesSQL)
	if outcome == Done && !periodic {
		batch.Queue(finishDeleteSQL, l.Name, c.key, c.generation, c.due, lease, epoch, c.shard)
	}
	batch.Queue(finishMoveSQL, l.Name, c.key, c.generation, delay, attempts, message, lease, epoch, c.shard)
	results := r.config.Store.SendBatch(ctx, &batch)
	err := scanLeaseCheckResult(results.QueryRow(), lease, epoch)
	if err = errors.Join(err, results.Close()); err != nil {
		r.config.Log.Warn("failed to record reconciler outcome", "reconciler", l.Name, "key", c.key, "error", err)
	}
	if errors.Is(err, ErrFenced) {
		r.member.dropLease(lease, c.held)
	}
}

// truncate shortens s to limit runes and removes NUL, which PostgreSQL cannot store.
func truncate(s string, limit int) string {
	out := make([]rune, 0, min(len(s), limit))
	for _, r := range s {
		if len(out) == limit {
			break
		}
		if r != 0 {
			out = append(out, r)
		}
	}
	return string(out)
}
