package host

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/command"
)

// HandleRestart runs a restart without a broker.
func (h *Host) HandleRestart(ctx context.Context, order command.Order) (any, error) {
	return h.restarter.handleRestart(ctx, order)
}

// RunModules runs the modules' runners as a host that may upgrade itself, but leaves the machine's firewall alone.
func (h *Host) RunModules(ctx context.Context) error {
	h.upgrader.canUpgrade.Store(true)
	return h.converger.newNodeLoop().run(ctx)
}
