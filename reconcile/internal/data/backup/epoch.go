package backup

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// recordEpoch stores the new epoch after a restore, so that [Epoch] returns it.
func recordEpoch(ctx context.Context, _ *extension.Context, tx pgx.Tx, restore extension.Restore) error {
	return store.Exec(ctx, tx, fmt.Sprintf("store new epoch %d after restore", restore.Epoch),
		`INSERT INTO mesh.epochs (epoch, backup, made_at) VALUES ($1, $2, $3)`,
		restore.Epoch, restore.Backup, restore.BackupTime)
}
