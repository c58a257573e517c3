package host

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/command"
)

// HandleRestart runs a restart without a broker.
func (h *Host) HandleRestart(ctx context.Context, order command.Order) (any, error) {
	return h.handleRestart(ctx, order)
}
