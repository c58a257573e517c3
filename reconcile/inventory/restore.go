package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// resetAfterRestore removes state that a restore makes invalid.
//
// The control-plane node's reports are deleted, because they describe the previous machine. Its broker
// password hash is cleared, because the installer sets the password again. Manifests whose artifacts were not
// in the backup are marked as lost.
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
		return fmt.Errorf("record which manifests are missing from the backup: %w", err)
	}
	return clearEndpoints(ctx, tx)
}
