package delivery

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// markNodesBehind runs after a restore and marks nodes as needing a push. Each node must learn the new epoch,
// and may be running a declaration that is newer than the backup. Nodes that have never received a push are
// skipped.
func markNodesBehind(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	if err := CatchUp(ctx, tx); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "drop the waiting pushes, and mark nodes as needing a push after the restore",
		`WITH dropped AS (DELETE FROM mesh.deferred_pushes) UPDATE mesh.node_state SET pushed_hash = '' WHERE pushed > 0`)
}
