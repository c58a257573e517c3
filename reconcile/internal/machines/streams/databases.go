package streams

import (
	"cmp"
	"context"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
)

// DatabaseFinder returns the grant for an operation on a module's database, and the node that can serve it.
type DatabaseFinder func(ctx context.Context, q extension.Queryer, ref api.DatabaseRef, operation string) (command.DatabaseGrant, string, error)

func (t *Streams) databaseMethods() []extension.Method {
	handle := func(call api.Call[api.TunnelDatabaseIn, api.None], operation string) extension.Method {
		options := extension.Options{Secret: true, Resources: extension.On("module", func(in api.TunnelDatabaseIn) string { return in.Module })}
		return extension.Handle(call, options, func(ctx context.Context, c *extension.MethodContext, in api.TunnelDatabaseIn) (api.None, error) {
			if in.Backup != "" {
				return api.None{}, t.connectToPastDatabase(ctx, c, in, call.Action, operation)
			}
			return api.None{}, t.connectToDatabase(ctx, c, in.DatabaseRef, call.Action, operation, "")
		})
	}
	return []extension.Method{
		handle(api.TunnelDatabase, command.DatabaseConnect),
		handle(api.TunnelExport, command.DatabaseExport),
		extension.Handle(api.TunnelImport, extension.Options{
			Secret: true, Resources: extension.On("module", func(in api.TunnelImportIn) string { return in.Module }),
		}, t.requestImport),
	}
}

func (t *Streams) requestImport(ctx context.Context, c *extension.MethodContext, in api.TunnelImportIn) (api.None, error) {
	operation := command.DatabaseUpload
	if in.Follow != "" {
		operation = command.DatabaseFollow
	} else if in.Discard != "" {
		operation = command.DatabaseDiscard
	}
	return api.None{}, t.connectToDatabase(ctx, c, in.DatabaseRef, api.TunnelImport.Action, operation, cmp.Or(in.Follow, in.Discard))
}

func (t *Streams) connectToDatabase(ctx context.Context, c *extension.MethodContext, ref api.DatabaseRef, action, operation, upload string) error {
	if operation == command.DatabaseConnect || operation == command.DatabaseUpload {
		if err := moduledata.CheckNotHeld(ctx, c.Tx, ref.Module); err != nil {
			return err
		}
	}
	database, node, err := t.config.FindDatabase(ctx, c.Tx, ref, operation)
	if err != nil {
		return err
	}
	database.Upload = upload
	// The resource names the module and not the provider, because the permission is checked on it while the stream is open.
	grant := command.TunnelGrant{Resource: ref.Module + "/" + database.Provision, Database: &database}
	s, err := t.start(ctx, c, request{kind: command.TunnelDatabase, action: action, node: node, grant: grant})
	if err != nil {
		return err
	}
	return s.publishEvent(ctx, c.Events, c.Tx, "database.opened", map[string]any{"operation": operation})
}

const holdPollInterval = 250 * time.Millisecond

// awaitHold returns why a client's connection to a database must end. Like the module's replicas, the client must not write between
// the dump and the swap of a restore or move.
func (t *Streams) awaitHold(ctx context.Context, module string) error {
	for backoff.Sleep(ctx, holdPollInterval) {
		holds, _ := moduledata.Holds(ctx, t.host.Store) // recheck ends the stream if the store stays unavailable
		if hold, held := holds[module]; held {
			return stream.Errorf(command.Refused, "the connection was closed for %s; connect again afterwards", hold)
		}
	}
	return context.Cause(ctx)
}
