package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// resetAfterRestore deletes the reports of the control-plane machine that the restore replaces, and marks
// manifests missing from the backup as lost. It also clears the host's broker password hash, because the
// installer sets that password again.
func resetAfterRestore(ctx context.Context, _ *extension.Context, tx pgx.Tx, restore extension.Restore) error {
	for _, sql := range []string{
		`DELETE FROM mesh.reports WHERE node = $1`,
		`DELETE FROM mesh.speakers WHERE node = $1`,
		`UPDATE mesh.accounts SET password_hash = NULL WHERE node = $1 AND name = 'node.' || $1`,
	} {
		if _, err := tx.Exec(ctx, sql, restore.Node); err != nil {
			return fmt.Errorf("clear the reports and broker password of node %s after the restore: %w", restore.Node, err)
		}
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.manifests SET lost = (digest = ANY($1)) IS NOT TRUE`, restore.Manifests); err != nil {
		return fmt.Errorf("mark manifests that are missing from the backup as lost: %w", err)
	}
	return nil
}
