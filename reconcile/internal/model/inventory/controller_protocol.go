package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// RaiseControllerProtocol raises [compose.Mesh.ControllerProtocol], and reports whether it was lower.
func RaiseControllerProtocol(ctx context.Context, tx pgx.Tx, protocol int) (raised bool, _ error) {
	tag, err := tx.Exec(ctx, `
INSERT INTO mesh.controller_protocol AS stored (lowest) VALUES ($1)
ON CONFLICT (one) DO UPDATE SET lowest = $1 WHERE stored.lowest < $1`, protocol)
	if err != nil {
		return false, fmt.Errorf("store the controller's protocol: %w", err)
	}
	return tag.RowsAffected() > 0, nil
}
