package host

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/reconcile/host/streams"
)

// databaseHandlers returns the handlers of the commands that open and measure modules' data.
func (cr *commandRouter) databaseHandlers(tunnels *streams.Server) []commands.Handler {
	runner := &appdata.Runner{Node: cr.cfg.Node, StateDir: cr.layout.State, Machine: cr.data}
	open := func(ctx context.Context, order command.Order) (any, error) {
		return nil, tunnels.OpenDatabase(ctx, order, runner.ServeDatabase)
	}
	return []commands.Handler{
		{Kind: command.TunnelDatabase, Do: open, RefusedWith: command.Exec.Name},
		{Kind: command.MeasureData, Do: runner.Measure},
	}
}
