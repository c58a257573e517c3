package streams

import (
	"context"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/command"
)

// CopyHandler returns the handler of [command.TunnelCopy], whose stream leads to run.
func (s *Server) CopyHandler(run func(context.Context, command.TunnelGrant, stream.Stdio) error) func(context.Context, command.Order) (any, error) {
	return func(ctx context.Context, order command.Order) (any, error) {
		grant, err := s.openGrant(order.Payload)
		if err != nil {
			return nil, command.Refuse(command.Malformed, "open the stream's grant: %v", err)
		}
		if grant.Past != nil {
			return nil, s.openPastFiles(ctx, order, grant)
		}
		if grant.Copy == nil {
			return nil, command.Refuse(command.Malformed, "the stream's grant names no files")
		}
		if grant.Guest {
			return nil, s.openGuest(ctx, order, grant)
		}
		return nil, s.OpenProgram(ctx, order, func(ctx context.Context, stdio stream.Stdio) (int, error) { return 0, run(ctx, grant, stdio) })
	}
}
