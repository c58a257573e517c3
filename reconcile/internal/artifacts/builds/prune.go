package builds

import (
	"context"
	_ "embed"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed sql/prune_logs.sql
var pruneLogsSQL string

// pruneLogs deletes one batch of old build logs and reports whether more may remain. It implements
// [extension.Extension.Prune].
func pruneLogs(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	pruned, err := tx.Exec(ctx, pruneLogsSQL, limits.Batch, limits.Logs)
	if err != nil {
		return false, fmt.Errorf("prune build logs: %w", err)
	}
	return pruned.RowsAffected() == int64(limits.Batch), nil
}
