// Package approvals is the extension that holds disruptive multi-node commands until other operators approve
// them.
//
// The requester creates a batch with a scope and a reason. Its commands are stored immediately, but are released only
// after the last required approval. A batch that is not approved in time expires with its commands. Requesters cannot
// approve their own batches. If no other operator can approve, nothing is held. Approval depends on scale: pruning
// one node is immediate, and pruning all nodes is a batch that waits.
package approvals

import (
	"context"
	"crypto/rand"
	"embed"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrations embed.FS

// defaultBatchTTL is how long a batch without a deadline waits for approval.
const defaultBatchTTL = 24 * time.Hour

// Extension returns the extension that handles approval of command batches. approvals is how many operators,
// besides the requester, must approve a batch. It is capped at the number of operators who may approve.
func Extension(approvals int) extension.Extension {
	q := &quorum{approvals: approvals}
	type mc = extension.MethodContext
	options := extension.Options{Resources: extension.On("batch", func(in api.BatchRef) string { return in.ID })}
	return extension.Extension{
		Name:       "quorum",
		Requires:   []string{"iam"},
		Migrations: extension.Migrations(migrations, "quorum"),
		API: func(c *extension.Context) []extension.Method {
			q.host = c
			return []extension.Method{
				extension.Handle(api.BatchList, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.BatchListOut, error) {
					batches, err := readBatches(ctx, c.Tx, `ORDER BY b.created DESC, b.id LIMIT 100`)
					return api.BatchListOut{Batches: batches}, err
				}),
				extension.Handle(api.BatchApprove, options, q.approveBatch),
				extension.Handle(api.BatchCancel, options, func(ctx context.Context, c *mc, in api.BatchRef) (api.Batch, error) {
					batch, err := lockBatch(ctx, c.Tx, in.ID)
					if err != nil {
						return batch, err
					}
					return q.abortBatch(ctx, c.Tx, batch, api.BatchCancelled, "cancelled by "+c.Caller.Name)
				}),
			}
		},
		Reconcilers: []extension.Reconciler{{
			Name: "quorum.batches", ShardBy: extension.ShardNone, Run: q.expireBatches, Periodic: []extension.Periodic{{Key: "expire", Every: time.Minute}},
		}},
		Gives:     extension.Ports{Quorum: q},
		SelfCheck: checkPendingBatches,
		Catalog:   extension.Catalog{Actions: []string{api.BatchList.Action, api.BatchApprove.Action}, ResourceTypes: []string{"batch"}},
	}
}

// checkPendingBatches is the extension's self-check. It reports batches that are waiting for approval.
func checkPendingBatches(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		pending, err := readBatches(ctx, tx, `WHERE b.state = 'pending' ORDER BY b.created`)
		if err != nil {
			return err
		}
		for _, b := range pending {
			findings = append(findings, api.Finding{
				Check: "batch.waits", Severity: extension.SeverityInfo,
				Message: fmt.Sprintf("a batch requested by %s for %d machines is waiting for approval: %s", b.By, len(b.Scope), b.Reason),
				Fix:     "mesh batch approve " + b.ID,
			})
		}
		return nil
	})
	return findings, err
}

type quorum struct {
	approvals int
	host      *extension.Context
}

// commandQueue returns the command queue, or an error if it does not support batches.
func (q *quorum) commandQueue() (extension.BatchCommands, error) {
	queue, ok := q.host.Commands.(extension.BatchCommands)
	if !ok {
		return nil, &api.Error{Code: api.CodeUnsupported, Message: "the command queue does not support batches"}
	}
	return queue, nil
}

// Create stores a new command batch and returns its ID and the number of approvals it needs. If it needs
// none, the batch is approved immediately.
func (q *quorum) Create(ctx context.Context, tx pgx.Tx, in extension.Batch) (api.BatchOut, error) {
	out := api.BatchOut{BatchID: strings.ToLower(rand.Text()[:8]), Size: len(in.Scope)}
	if len(in.Scope) == 0 || in.Reason == "" {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "a command batch needs at least one target node and a reason"}
	}
	if in.NotAfter.IsZero() {
		in.NotAfter = q.host.Clock.Now().Add(defaultBatchTTL)
	}
	others, err := countOtherApprovers(ctx, tx, q.host.IAM, in.By)
	if err != nil {
		return out, fmt.Errorf("list the operators who can approve a command batch: %w", err)
	}
	out.Required = min(q.approvals, others)
	out.Held = out.Required > 0
	state := api.BatchApproved
	if out.Held {
		state = api.BatchPending
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.command_batches (id, tenant, scope, reason, by, state, required, not_after) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)`,
		out.BatchID, in.Tenant, in.Scope, in.Reason, in.By, state, out.Required, in.NotAfter)
	if err != nil {
		return out, fmt.Errorf("create command batch: %w", err)
	}
	return out, q.publishEvent(ctx, tx, "batch.created", out.BatchID, in.Tenant,
		map[string]any{"by": in.By, "reason": in.Reason, "size": out.Size, "required": out.Required})
}

func (q *quorum) publishEvent(ctx context.Context, tx pgx.Tx, event, id, tenant string, data any) error {
	return q.host.Events.Publish(ctx, tx, extension.Event{Type: event, Tenant: tenant, Subject: extension.Resource{Type: "batch", ID: id}, Data: data})
}

// Admit checks that a command may be added to a batch, and reports whether the command must wait for the
// batch to be approved.
func (q *quorum) Admit(ctx context.Context, tx pgx.Tx, id, node, kind string) (held bool, err error) {
	batch := api.Batch{ID: id}
	var inScope bool
	err = tx.QueryRow(ctx,
		`SELECT state, scope @> $2 FROM mesh.command_batches WHERE id = $1 FOR SHARE`, id, []api.BatchLeaf{{Subject: node, Kind: kind}}).
		Scan(&batch.State, &inScope)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return false, batchNotFound(id)
	case err != nil:
		return false, fmt.Errorf("read command batch %s: %w", id, err)
	case !inScope:
		return false, &api.Error{Code: api.CodeForbidden, Message: fmt.Sprintf("command %s for node %s is outside the scope of batch %s", kind, node, id)}
	case batch.State != api.BatchPending && batch.State != api.BatchApproved:
		return false, batchNotPendingError(batch)
	}
	return batch.State == api.BatchPending, nil
}

func batchNotFound(id string) error {
	return &api.Error{Code: api.CodeNotFound, Message: "batch " + id + " not found", Remedy: "mesh batch ls"}
}

func batchNotPendingError(batch api.Batch) error {
	return &api.Error{Code: api.CodeConflict, Message: "batch " + batch.ID + " is " + batch.State, Remedy: "mesh batch ls"}
}

// approveBatch records the caller's approval, at most once per operator. The last required approval releases
// the commands.
func (q *quorum) approveBatch(ctx context.Context, c *extension.MethodContext, in api.BatchRef) (api.Batch, error) {
	batch, err := lockBatch(ctx, c.Tx, in.ID)
	switch {
	case err != nil:
		return batch, err
	case batch.State != api.BatchPending:
		return batch, batchNotPendingError(batch)
	case !batch.NotAfter.After(c.Clock.Now()):
		return batch, &api.Error{Code: api.CodeConflict, Message: "batch " + in.ID + " has expired", Remedy: "run the original command again"}
	case batch.By == c.Caller.Name:
		return batch, &api.Error{
			Code: api.CodeForbidden, Message: batch.By + " requested this batch and cannot approve it",
			Remedy: "have another operator run mesh batch approve " + in.ID,
		}
	}
	_, err = c.Tx.Exec(ctx, `INSERT INTO mesh.batch_approvals (batch, operator) VALUES ($1, $2) ON CONFLICT DO NOTHING`, in.ID, c.Caller.Name)
	if err != nil {
		return batch, fmt.Errorf("record approval for command batch %s: %w", in.ID, err)
	}
	if batch, err = lockBatch(ctx, c.Tx, in.ID); err != nil || len(batch.Approvals) < batch.Required {
		return batch, err
	}
	queue, err := q.commandQueue()
	if err != nil {
		return batch, err
	}
	if err := queue.ReleaseBatch(ctx, c.Tx, in.ID); err != nil {
		return batch, err
	}
	return q.finishBatch(ctx, c.Tx, batch, api.BatchApproved)
}

// finishBatch stores a command batch's final state and publishes a batch.<state> event.
func (q *quorum) finishBatch(ctx context.Context, tx pgx.Tx, batch api.Batch, state string) (api.Batch, error) {
	batch.State = state
	if _, err := tx.Exec(ctx, `UPDATE mesh.command_batches SET state = $2 WHERE id = $1`, batch.ID, state); err != nil {
		return batch, fmt.Errorf("set command batch %s to state %s: %w", batch.ID, state, err)
	}
	return batch, q.publishEvent(ctx, tx, "batch."+state, batch.ID, batch.Tenant, map[string]any{"approvals": batch.Approvals})
}

// abortBatch cancels a pending batch's commands and gives the batch its final state, cancelled or expired.
func (q *quorum) abortBatch(ctx context.Context, tx pgx.Tx, batch api.Batch, state, reason string) (api.Batch, error) {
	if batch.State != api.BatchPending {
		return batch, batchNotPendingError(batch)
	}
	queue, err := q.commandQueue()
	if err != nil {
		return batch, err
	}
	if err := queue.CancelBatch(ctx, tx, batch.ID, reason); err != nil {
		return batch, err
	}
	return q.finishBatch(ctx, tx, batch, state)
}

func (q *quorum) expireBatches(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		rows, err := tx.Query(ctx, `SELECT id FROM mesh.command_batches WHERE state = 'pending' AND not_after <= mesh.mesh_now() ORDER BY id FOR UPDATE`)
		if err != nil {
			return fmt.Errorf("list command batches that were not approved in time: %w", err)
		}
		ids, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			return fmt.Errorf("list command batches that were not approved in time: %w", err)
		}
		for _, id := range ids {
			batch, err := lockBatch(ctx, tx, id)
			if err == nil {
				_, err = q.abortBatch(ctx, tx, batch, api.BatchExpired, "batch was not approved in time")
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// lockBatch reads a batch and locks it until tx ends.
func lockBatch(ctx context.Context, tx pgx.Tx, id string) (api.Batch, error) {
	err := tx.QueryRow(ctx, `SELECT id FROM mesh.command_batches WHERE id = $1 FOR UPDATE`, id).Scan(&id)
	if errors.Is(err, pgx.ErrNoRows) {
		return api.Batch{}, batchNotFound(id)
	}
	if err != nil {
		return api.Batch{}, fmt.Errorf("lock command batch %s: %w", id, err)
	}
	batches, err := readBatches(ctx, tx, `WHERE b.id = $1`, id)
	if err != nil {
		return api.Batch{}, err
	}
	return batches[0], nil
}

func readBatches(ctx context.Context, tx pgx.Tx, clause string, args ...any) ([]api.Batch, error) {
	rows, err := tx.Query(ctx, `
SELECT b.id, b.tenant, b.scope, b.reason, b.by, b.state, b.required, b.created, b.not_after,
  coalesce((SELECT array_agg(a.operator ORDER BY a.at) FROM mesh.batch_approvals a WHERE a.batch = b.id), '{}')
FROM mesh.command_batches b `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("list command batches: %w", err)
	}
	batches, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (b api.Batch, err error) {
		err = row.Scan(&b.ID, &b.Tenant, &b.Scope, &b.Reason, &b.By, &b.State, &b.Required, &b.Created, &b.NotAfter, &b.Approvals)
		return b, err
	})
	if err != nil {
		return nil, fmt.Errorf("list command batches: %w", err)
	}
	return batches, nil
}
