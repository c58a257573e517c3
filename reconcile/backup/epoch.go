package backup

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// recordEpoch stores the new epoch after a restore, so that [Epoch] returns it.
func recordEpoch(ctx context.Context, _ *extension.Context, tx pgx.Tx, restore extension.Restore) error {
	_, err := tx.Exec(ctx, `INSERT INTO mesh.epochs (epoch, backup, made_at) VALUES ($1, $2, $3)`,
		restore.Epoch, restore.Backup, restore.BackupTime)
	if err != nil {
		return fmt.Errorf("store new epoch %d after restore: %w", restore.Epoch, err)
	}
	return nil
}
