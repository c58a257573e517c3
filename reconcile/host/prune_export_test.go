package host

import (
	"context"
	"time"

	"github.com/mesh-control/mesh/reconcile/command"
)

// AutoPruner returns the function that the host calls after each update. If due is set, the interval has elapsed.
func (h *Host) AutoPruner() func(ctx context.Context, due bool) {
	var pruner autoPruner
	return func(ctx context.Context, due bool) {
		if due {
			pruner.since = time.Now().Add(-defaultPruneAfter)
		}
		pruner.pruneIfDue(ctx, &h.pruner)
	}
}

// PruneModule runs the order that follows a module's removal.
func (h *Host) PruneModule(ctx context.Context, module string, removedAt time.Time) error {
	_, err := h.pruner.handlePruneModule(ctx, command.Order{Expires: removedAt.Add(command.PruneModuleWindow), Payload: []byte(`{"module": "` + module + `"}`)})
	return err
}
