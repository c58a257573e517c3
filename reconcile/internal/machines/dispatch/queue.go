package dispatch

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Enqueue stores a command in the caller's transaction and returns its ID. If the node already has a command
// with the same non-empty idempotency key, it returns that command's ID.
func (d *Dispatch) Enqueue(ctx context.Context, tx pgx.Tx, in extension.Command) (string, error) {
	kind, known := d.host.Registry.CommandKind(in.Kind)
	if !known {
		return "", unknownKindError(in.Kind)
	}
	payload, err := json.Marshal(in.Payload)
	if err == nil {
		err = kind.Check(payload)
	}
	if err != nil {
		return "", &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("invalid payload for command %s: %v", in.Kind, err)}
	}
	state, note := command.StatePending, ""
	if in.Batch != "" {
		held, err := d.host.Quorum.Admit(ctx, tx, in.Batch, cmp.Or(in.Subject, in.Node), in.Kind)
		if err != nil {
			return "", err
		}
		if held {
			state, note = command.StateHeld, "held until its batch is approved: mesh batch ls"
		}
	}
	id := rand.Text()
	// The no-op update makes RETURNING yield the existing row on conflict.
	err = tx.QueryRow(ctx, `
INSERT INTO mesh.commands (id, node, kind, key, payload, asked_by, not_after, timeout, batch, state, note) VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)
ON CONFLICT (node, key) WHERE key <> '' DO UPDATE SET key = excluded.key RETURNING id`,
		id, in.Node, in.Kind, in.Key, payload, in.By, in.NotAfter, kind.Timeout, in.Batch, state, note).Scan(&id)
	if err != nil {
		return "", fmt.Errorf("enqueue command %s for node %s: %w", in.Kind, in.Node, err)
	}
	return id, d.host.Work.Enqueue(ctx, tx, workDeliver, in.Node, time.Time{})
}

func unknownKindError(name string) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: "unknown node command kind " + name}
}

// Cancel cancels a command. A command that has already been sent to the broker may still run, but its result is
// discarded.
func (d *Dispatch) Cancel(ctx context.Context, tx pgx.Tx, id string) error {
	return cancelCommands(ctx, tx, []string{id}, "")
}

// cancelCommands cancels the unfinished commands with the given IDs. If requester is not empty, it cancels
// only that operator's commands.
func cancelCommands(ctx context.Context, tx pgx.Tx, ids []string, requester string) error {
	return store.Exec(ctx, tx, "cancel commands", `
UPDATE mesh.commands SET state = $3, ended_at = mesh.mesh_now(), payload = NULL
WHERE id = ANY($1) AND ended_at IS NULL AND ($2 = '' OR asked_by = $2)`, ids, requester, command.StateCancelled)
}

// commandOutcome is the final state and result of a command.
type commandOutcome struct {
	state, reason, message string
	result                 []byte
}

// finishCommand records the outcome of a command sent to a host. If the command's idempotency key starts with
// "<reconciler name>:<work queue key>:", it also schedules that reconciler to run.
func finishCommand(ctx context.Context, c *extension.Context, tx pgx.Tx, node, id string, o commandOutcome) error {
	var key string
	err := tx.QueryRow(ctx, `
UPDATE mesh.commands SET state = $3, reason = $4, message = $5, result = $6, ended_at = mesh.mesh_now(), payload = NULL, note = ''
WHERE node = $1 AND id = $2 AND ended_at IS NULL RETURNING key`, node, id, o.state, o.reason, store.SanitizeText(o.message), o.result).Scan(&key)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil // already finished; keep the first outcome
	}
	if err != nil {
		return fmt.Errorf("record outcome of command %s: %w", id, err)
	}
	if o.state == command.StateExpired || o.state == command.StateTimedOut {
		if err := c.Desired.Invalidate(ctx, tx, node); err != nil { // have the node's state reconciled again
			return err
		}
	}
	reconciler, rest, _ := strings.Cut(key, ":")
	if workKey, _, found := strings.Cut(rest, ":"); found && workKey != "" && c.Registry.Reconciles(reconciler) {
		return c.Work.Enqueue(ctx, tx, reconciler, workKey, time.Time{})
	}
	return nil
}
