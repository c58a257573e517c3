package work

import (
	"context"
	_ "embed"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

//go:embed sql/due_kinds.sql
var dueKindsSQL string

// pollLoop polls on behalf of all reconcilers, once in each interval and whenever pollDue is signalled.
func (r *Runner) pollLoop(ctx context.Context) {
	ticker := time.NewTicker(r.config.Poll)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-r.pollDue:
		}
		if err := r.wakeDueReconcilers(ctx); err != nil {
			if ctx.Err() == nil {
				r.config.Log.Warn("failed to poll the work queue", "role", r.config.Role, "error", err)
			}
		}
	}
}

// wakeDueReconcilers wakes each reconciler that has a due key or an expired timer.
func (r *Runner) wakeDueReconcilers(ctx context.Context) error {
	for _, l := range r.reconcilers {
		if len(l.timers.expiredKeys()) > 0 {
			trySignal(l.wake)
		}
	}
	return queryIndexed(ctx, r.config.Store, func(rows pgx.Rows) error {
		var kind string
		_, err := pgx.ForEachRow(rows, []any{&kind}, func() error {
			trySignal(r.reconcilers[kind].wake)
			return nil
		})
		return err
	}, dueKindsSQL, slices.Collect(maps.Keys(r.reconcilers)))
}
