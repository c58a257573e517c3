package work

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pgx/v5"
)

// listenLoop requests a poll on each PostgreSQL notification of new work. It uses a dedicated
// LISTEN connection. Workers rely on it to learn of work enqueued by another process, or by a transaction
// that this package did not open.
//
// Notifications are lost while the connection is down, so listenLoop also requests one each time it
// connects. It runs LISTEN first, so that no work is missed in between.
func (r *Runner) listenLoop(ctx context.Context) {
	for ctx.Err() == nil {
		if err := r.listenForWorkUntilError(ctx); err != nil && ctx.Err() == nil {
			r.config.Log.Warn("failed to listen for work notifications; falling back to polling", "error", err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(r.config.Poll):
		}
	}
}

func (r *Runner) listenForWorkUntilError(ctx context.Context) error {
	conn, err := pgx.ConnectConfig(ctx, r.config.Store.Config().ConnConfig)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if _, err := conn.Exec(ctx, "LISTEN "+channel); err != nil {
		return err
	}
	trySignal(r.pollDue)
	for {
		n, err := conn.WaitForNotification(ctx)
		if err != nil {
			return err
		}
		if n.Payload != r.config.ID {
			trySignal(r.pollDue)
		}
	}
}

// notifyLoop tells other controller processes about new work with a PostgreSQL NOTIFY. PostgreSQL serialises
// the commits of transactions that send a NOTIFY. To avoid that, this loop sends one NOTIFY on behalf of all
// recently committed transactions.
//
// The NOTIFY uses synchronous_commit=off. Losing it in a PostgreSQL crash is harmless, because a crash
// disconnects the listeners anyway.
func (r *Runner) notifyLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.config.Queue.notifyPending:
		}
		if _, err := r.config.Store.Exec(ctx,
			`SELECT set_config('synchronous_commit', 'off', true), pg_notify($1, $2)`, channel, r.config.ID); err != nil && ctx.Err() == nil {
			r.config.Log.Debug("failed to notify other workers; they will poll instead", "error", err)
		}
	}
}

// resyncLoop calls Resync at jittered intervals, to recover from lost work items.
func (r *Runner) resyncLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(withJitter(r.config.Resync)):
		}
		if err := r.Resync(ctx); err != nil && ctx.Err() == nil {
			r.config.Log.Warn("failed to enqueue periodic reconciliation of nodes and pools", "error", err)
		}
	}
}

// withJitter returns a random duration in [every, 2*every).
func withJitter(every time.Duration) time.Duration { return every + rand.N(every) }

// Resync enqueues work for every node and pool in this worker's queue shards, in case an earlier queue item
// was lost.
func (r *Runner) Resync(ctx context.Context) error {
	heldShards := map[int]bool{}
	for _, shard := range r.member.heldShards() {
		heldShards[int(shard)] = true
	}
	byKind := map[string][]string{}
	for _, l := range r.reconcilers {
		if l.ShardBy == ShardNone || r.config.Keys == nil {
			continue
		}
		if _, ok := byKind[l.ShardBy]; ok {
			continue
		}
		keys, err := r.config.Keys(ctx, l.ShardBy)
		if err != nil {
			return fmt.Errorf("list %s names for periodic reconciliation: %w", l.ShardBy, err)
		}
		byKind[l.ShardBy] = keysInShards(keys, heldShards)
	}
	for _, l := range r.reconcilers {
		keys := byKind[l.ShardBy]
		err := Transact(ctx, r.config.Store, func(tx pgx.Tx) error {
			return r.config.Queue.EnqueueMany(ctx, tx, l.Name, keys)
		})
		if err != nil {
			return fmt.Errorf("enqueue a run of reconciler %s for every node or pool: %w", l.Name, err)
		}
	}
	return nil
}

func keysInShards(keys []string, heldShards map[int]bool) []string {
	matching := []string{}
	for _, key := range keys {
		if heldShards[ShardOf(key)] {
			matching = append(matching, key)
		}
	}
	return matching
}
