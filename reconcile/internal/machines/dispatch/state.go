package dispatch

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// ReadState returns a command's state, and whether that is final. A command that has been pruned counts as expired.
func ReadState(ctx context.Context, q extension.Queryer, id string) (state string, ended bool, _ error) {
	err := q.QueryRow(ctx, `SELECT state, ended_at IS NOT NULL FROM mesh.commands WHERE id = $1`, id).Scan(&state, &ended)
	if errors.Is(err, pgx.ErrNoRows) {
		return command.StateExpired, true, nil
	}
	if err != nil {
		return "", false, fmt.Errorf("read command %s: %w", id, err)
	}
	return state, ended, nil
}
