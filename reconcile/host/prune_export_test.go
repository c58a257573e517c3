package host

import (
	"context"
	"time"
)

// AutoPruner returns the function that the main loop calls after each pass. If due is set, the interval has elapsed.
func (h *Host) AutoPruner() func(ctx context.Context, due bool) {
	var pruner autoPruner
	return func(ctx context.Context, due bool) {
		if due {
			pruner.since = time.Now().Add(-defaultPruneAfter)
		}
		pruner.pruneIfDue(ctx, h)
	}
}
