package dispatch

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// CreateBatch creates a batch, whose commands wait for another operator's approval. It accepts only
// destructive commands. It implements [extension.BatchCommands].
func (d *Dispatch) CreateBatch(ctx context.Context, tx pgx.Tx, b extension.Batch) (api.BatchOut, error) {
	for _, leaf := range b.Scope {
		kind, known := d.host.Registry.CommandKind(leaf.Kind)
		if !known {
			return api.BatchOut{}, unknownKindError(leaf.Kind)
		}
		if !kind.Destructive {
			return api.BatchOut{}, &api.Error{Code: api.CodeInvalidInput, Message: leaf.Kind + " is not a destructive command", Remedy: "enqueue it without a batch"}
		}
	}
	return d.host.Quorum.Create(ctx, tx, b)
}

// ReleaseBatch queues the commands of an approved batch for delivery.
func (d *Dispatch) ReleaseBatch(ctx context.Context, tx pgx.Tx, id string) error {
	nodes, err := store.Rows(ctx, tx, pgx.RowTo[string], "queue the commands in approved batch "+id,
		`UPDATE mesh.commands SET state = $2, note = '' WHERE batch = $1 AND state = $3 RETURNING node`,
		id, command.StatePending, command.StateHeld)
	if err != nil {
		return err
	}
	return d.host.Work.EnqueueMany(ctx, tx, workDeliver, nodes)
}

// CancelBatch cancels a batch's commands that are still waiting for approval.
func (d *Dispatch) CancelBatch(ctx context.Context, tx pgx.Tx, id, reason string) error {
	return store.Exec(ctx, tx, "cancel batch "+id, `
UPDATE mesh.commands SET state = $2, message = $3, ended_at = mesh.mesh_now(), payload = NULL, note = '' WHERE batch = $1 AND state = $4`,
		id, command.StateCancelled, reason, command.StateHeld)
}

// createPruneBatch queues a batch of commands that delete unused artifacts, one command per node. Pruning is
// subject to approval because a later rollback would have to download the artifacts again.
func (d *Dispatch) createPruneBatch(ctx context.Context, c *extension.MethodContext, in api.NodePruneManyIn) (api.BatchOut, error) {
	batch := extension.Batch{Reason: in.Reason, By: c.Caller.Name, NotAfter: commandStartDeadline(c, int(batchStartTimeout.Seconds()))}
	for _, node := range in.Nodes {
		batch.Scope = append(batch.Scope, api.BatchLeaf{Subject: node, Kind: command.Prune.Name})
	}
	out, err := d.CreateBatch(ctx, c.Tx, batch)
	if err != nil {
		return out, err
	}
	for _, node := range in.Nodes {
		_, err := d.Enqueue(ctx, c.Tx, extension.Command{
			Node: node, Kind: command.Prune.Name, Payload: command.NodeIn{}, By: c.Caller.Name, NotAfter: batch.NotAfter, Batch: out.BatchID,
		})
		if err != nil {
			return out, err
		}
	}
	return out, nil
}
