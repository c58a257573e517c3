package delivery

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// markNodesBehind runs after a restore. Each node's last declaration is then unknown, and the node needs a
// push to switch to the new epoch.
func markNodesBehind(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	_, err := tx.Exec(ctx, `UPDATE mesh.node_state SET pushed_hash = '' WHERE pushed > 0`)
	if err != nil {
		return fmt.Errorf("mark nodes as behind: %w", err)
	}
	return nil
}
