package streams

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// PastPlanner returns the grants for streams that read a backup or restore point, and the node that can serve each.
type PastPlanner interface {
	GrantDatabase(ctx context.Context, tx pgx.Tx, in api.TunnelDatabaseIn, operation string) (command.TunnelGrant, string, error)
	GrantFiles(ctx context.Context, tx pgx.Tx, in api.TunnelCopyIn) (command.TunnelGrant, string, error)
}

func (t *Streams) connectToPastDatabase(ctx context.Context, c *extension.MethodContext, in api.TunnelDatabaseIn, action, operation string) error {
	grant, node, err := t.config.Past.GrantDatabase(ctx, c.Tx, in, operation)
	if err != nil {
		return err
	}
	r := request{kind: command.TunnelDatabase, action: action, node: node, grant: grant}
	return t.startOnPast(ctx, c, r, "database.opened", map[string]any{"operation": operation, "backup": in.Backup})
}

func (t *Streams) copyFromPast(ctx context.Context, c *extension.MethodContext, in api.TunnelCopyIn) error {
	grant, node, err := t.config.Past.GrantFiles(ctx, c.Tx, in)
	if err != nil {
		return err
	}
	r := request{kind: command.TunnelCopy, action: api.TunnelCopy.Action, node: node, within: in.Within, grant: grant}
	return t.startOnPast(ctx, c, r, "resource.copy", map[string]any{"path": in.Path, "upload": false, "backup": in.Backup})
}

// startOnPast calls the host only if the caller may also restore the module. IAM cannot decide that inside the method's transaction.
func (t *Streams) startOnPast(ctx context.Context, c *extension.MethodContext, r request, event string, details map[string]any) error {
	s, sealed, err := t.reserve(ctx, c, r)
	if err != nil {
		return err
	}
	caller := c.Caller
	s.prepare = func(ctx context.Context, _ *stream.Relay) error {
		if err := t.host.IAM.Decide(ctx, caller, api.BackupRestore.Action, s.subject()); err != nil {
			return stream.Errorf(command.Refused, "cannot read a backup: %v", err)
		}
		return t.host.Transact(ctx, func(tx pgx.Tx) error {
			if err := t.callHost(ctx, tx, s, sealed); err != nil {
				return err
			}
			return s.publishEvent(ctx, t.host.Events, tx, event, details)
		})
	}
	return nil
}
