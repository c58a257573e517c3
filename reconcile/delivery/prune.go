package delivery

import (
	"context"
	_ "embed"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed sql/prune_declarations.sql
var pruneDeclarationsSQL string

// pruneDeclarations deletes one batch of old declarations and reports whether more may remain. It implements
// [extension.Extension.Prune].
func pruneDeclarations(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	pruned, err := tx.Exec(ctx, pruneDeclarationsSQL, limits.Batch, limits.Declarations)
	if err != nil {
		return false, fmt.Errorf("prune declarations: %w", err)
	}
	return pruned.RowsAffected() == int64(limits.Batch), nil
}
