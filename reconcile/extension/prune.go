package extension

import (
	"context"
	_ "embed"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// PruneLimits tells an [Extension.Prune] hook what to delete. Every hook must respect Batch. The other fields
// apply only to built-in extensions; plugins choose their own limits.
type PruneLimits struct {
	Batch        int           // maximum rows deleted per transaction
	Events       time.Duration // events older than this are deleted once every consumer has read them
	UnreadEvents time.Duration // maximum age of unread events
	Refused      time.Duration // maximum age of stored broker messages that the controller rejected
	RefusedCount int           // maximum number of rejected broker messages to store
	Declarations int           // declarations retained per node
	Logs         int64         // maximum total size of stored build logs, in bytes
}

func (h *Host) callPruneHook(ctx context.Context, tx pgx.Tx, name string, limits PruneLimits) (more bool, err error) {
	defer recoverAsError(&err)
	for _, e := range h.extensions {
		if e.Name == name && e.Prune != nil {
			return e.Prune(ctx, h.contexts[name], tx, limits)
		}
	}
	return false, nil
}

//go:embed sql/prune_events.sql
var pruneEventsSQL string

// pruneEvents deletes one batch of expired events from the outbox and reports whether more may remain.
func pruneEvents(ctx context.Context, _ *Context, tx pgx.Tx, limits PruneLimits) (bool, error) {
	pruned, err := tx.Exec(ctx, pruneEventsSQL, limits.Batch, limits.Events, limits.UnreadEvents)
	if err != nil {
		return false, fmt.Errorf("prune events: %w", err)
	}
	return pruned.RowsAffected() == int64(limits.Batch), nil
}
