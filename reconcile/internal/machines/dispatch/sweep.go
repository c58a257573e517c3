package dispatch

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Timeouts and retention periods used by sweepCommands.
const (
	responseGrace    = 10 * time.Second    // extra time to wait for a host's response that may be in transit
	resultRetention  = 10 * time.Minute    // how long a command's result is stored for the requester to read
	unkeyedRetention = time.Hour           // how long commands without an idempotency key are stored
	keyedRetention   = 30 * 24 * time.Hour // how long commands with an idempotency key are stored, and so deduplicated
)

// sweepCommands expires overdue commands, resends those that were published but never accepted, and deletes
// old ones.
func (d *Dispatch) sweepCommands(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		if err := expireOverdueCommands(ctx, run.Context, tx); err != nil {
			return err
		}
		nodes, err := store.Rows(ctx, tx, pgx.RowTo[string], "requeue commands that were sent to a node but not acknowledged", `
UPDATE mesh.commands SET state = $1 WHERE state = $2 AND sent_at < mesh.mesh_now() - $3::interval RETURNING node`,
			command.StatePending, command.StateSent, responseGrace)
		if err != nil {
			return err
		}
		if err := run.Work.EnqueueMany(ctx, tx, workDeliver, nodes); err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `UPDATE mesh.commands SET result = NULL WHERE result IS NOT NULL AND ended_at < mesh.mesh_now() - $1::interval`, resultRetention)
		if err == nil {
			_, err = tx.Exec(ctx, `
DELETE FROM mesh.commands WHERE ended_at < mesh.mesh_now() - CASE WHEN key = '' THEN $1::interval ELSE $2::interval END`, unkeyedRetention, keyedRetention)
		}
		if err != nil {
			return fmt.Errorf("delete old records of finished host commands: %w", err)
		}
		return nil
	})
}

// overdueCommand is a command that was not accepted or completed in time.
type overdueCommand struct {
	id, node, kind string
	accepted       bool
	timeout        time.Duration
}

func expireOverdueCommands(ctx context.Context, host *extension.Context, tx pgx.Tx) error {
	// Wait responseGrace beyond each command's deadline, because a host's response may still be in transit.
	rows, err := tx.Query(ctx, `
SELECT id, node, kind, accepted_at IS NOT NULL, timeout FROM mesh.commands WHERE ended_at IS NULL AND (
  state = $1 AND not_after < mesh.mesh_now() OR
  state = $2 AND not_after < mesh.mesh_now() - $4::interval OR
  state = $3 AND accepted_at < mesh.mesh_now() - timeout - $4::interval)
ORDER BY id FOR UPDATE`, command.StatePending, command.StateSent, command.StateAccepted, responseGrace)
	if err != nil {
		return fmt.Errorf("list overdue commands: %w", err)
	}
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (l overdueCommand, err error) {
		err = row.Scan(&l.id, &l.node, &l.kind, &l.accepted, &l.timeout)
		return l, err
	})
	if err != nil {
		return fmt.Errorf("list overdue commands: %w", err)
	}
	for _, l := range all {
		result := commandOutcome{state: command.StateExpired, reason: command.Expired, message: l.node + " did not accept the command in time"}
		if l.accepted {
			result = commandOutcome{
				state: command.StateTimedOut, reason: command.TimedOut,
				message: fmt.Sprintf("%s accepted the command but sent no result within %s", l.node, l.timeout),
			}
		}
		if err := finishCommand(ctx, host, tx, l.node, l.id, result); err != nil {
			return err
		}
	}
	return nil
}
