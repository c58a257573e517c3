package delivery

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// markNodesBehind runs after a restore and marks nodes as needing a push. Each node must learn the new epoch,
// and may be running a declaration that is newer than the backup. Nodes that have never received a push are
// skipped.
func markNodesBehind(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	_, err := tx.Exec(ctx, `UPDATE mesh.node_state SET pushed_hash = '' WHERE pushed > 0`)
	if err != nil {
		return fmt.Errorf("mark nodes as needing a push after the restore: %w", err)
	}
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.deferred_pushes`); err != nil {
		return fmt.Errorf("drop the pushes that were waiting at the backup: %w", err)
	}
	return nil
}
