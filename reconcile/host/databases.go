package host

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/commands"
	"github.com/mesh-control/mesh/reconcile/host/streams"
)

// databaseHandlers returns the handlers of the commands that open and measure modules' data.
func (cr *commandRouter) databaseHandlers(tunnels *streams.Server) []commands.Handler {
	open := func(ctx context.Context, order command.Order) (any, error) {
		return nil, tunnels.OpenDatabase(ctx, order, cr.backups.ServeDatabase)
	}
	return []commands.Handler{
		{Kind: command.TunnelDatabase, Do: open, RefusedWith: command.Exec.Name},
		{Kind: command.MeasureData, Do: cr.backups.Measure},
	}
}
