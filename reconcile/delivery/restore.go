package delivery

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// markNodesBehind marks every previously pushed node as needing a push. It runs after a restore, because a
// node may have received declarations since the backup, and must learn the new epoch.
func markNodesBehind(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	_, err := tx.Exec(ctx, `UPDATE mesh.node_state SET pushed_hash = '' WHERE pushed > 0`)
	if err != nil {
		return fmt.Errorf("mark nodes as needing a push after the restore: %w", err)
	}
	return nil
}
