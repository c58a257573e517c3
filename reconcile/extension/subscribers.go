package extension

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

const (
	subscribersKind    = "event-subscribers"
	pruneResponsesKind = "answers.forget"
)

// sinkBatch is the maximum number of items passed to a sink in one call.
const sinkBatch = 100

// builtInReconcilers returns the reconcilers of the built-in "server" extension. One deletes expired
// idempotency keys, and the others deliver events to event sinks.
func (h *Host) builtInReconcilers() []Reconciler {
	reconcilers := []Reconciler{{
		Name: pruneResponsesKind, ShardBy: ShardNone, Periodic: []Periodic{{Key: "all", Every: time.Hour}},
		Run: func(ctx context.Context, run *Run, _ string) (string, error) {
			return Done, run.Tx(ctx, func(tx pgx.Tx) error {
				_, err := tx.Exec(ctx, `DELETE FROM mesh.idempotency WHERE at < mesh.mesh_now() - interval '1 day'`)
				return err
			})
		},
	}}
	if len(h.registry.Parts(KindEventSink)) == 0 {
		return reconcilers
	}
	return append(reconcilers, Feeder(subscribersKind, Periodic{"all", 2 * time.Second}, sinksOfType[EventSinkFunc](h.registry.Parts(KindEventSink)),
		ReadOutbox, func(e Entry) Cursor { return e.Cursor }))
}

// sinkTimeout is the time limit for delivering one batch of events or audit records to a sink.
const sinkTimeout = 30 * time.Second

// Feeder returns a reconciler that delivers the new entries of a log to each sink, in order. Examples are the
// event log and the audit log.
//
// Each sink has its own work queue key and log position. A slow or failing sink therefore misses no entries
// and does not block the others.
func Feeder[Item any, Sink ~func(context.Context, []Item) error](
	name string, periodic Periodic, sinks map[string]Sink, read func(context.Context, pgx.Tx, Cursor, int) ([]Item, error), cursorOf func(Item) Cursor,
) Reconciler {
	feed := func(ctx context.Context, run *Run, key string) (string, error) {
		if key == periodic.Key {
			return Done, run.Tx(ctx, func(tx pgx.Tx) error { return run.Work.EnqueueMany(ctx, tx, name, slices.Sorted(maps.Keys(sinks))) })
		}
		sink, known := sinks[key]
		if !known {
			return Done, nil // another controller queued this work for a sink that this controller does not have
		}
		var items []Item
		err := run.Tx(ctx, func(tx pgx.Tx) error {
			cursor, err := LoadCursor(ctx, tx, key)
			if err == nil {
				items, err = read(ctx, tx, cursor, sinkBatch)
			}
			return err
		})
		if err != nil || len(items) == 0 {
			return Done, err
		}
		sinkCtx, cancel := context.WithTimeout(ctx, sinkTimeout)
		defer cancel()
		if err := sink(sinkCtx, items); err != nil {
			return "", err
		}
		outcome := Done
		if len(items) == sinkBatch {
			outcome = SyncAgain
		}
		return outcome, run.Tx(ctx, func(tx pgx.Tx) error { return SaveCursor(ctx, tx, key, cursorOf(items[len(items)-1])) })
	}
	return Reconciler{Name: name, ShardBy: ShardNone, Periodic: []Periodic{periodic}, Run: feed, SkipInRehearsal: true}
}
