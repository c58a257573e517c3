package delivery

import (
	"context"
	_ "embed"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed sql/prune_declarations.sql
var pruneDeclarationsSQL string

// pruneDeclarations deletes one batch of old declarations and deferred pushes, and reports whether more may
// remain. It implements [extension.Extension.Prune].
func pruneDeclarations(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	pruned, err := tx.Exec(ctx, pruneDeclarationsSQL, limits.Batch, limits.Declarations)
	if err != nil {
		return false, fmt.Errorf("prune declarations: %w", err)
	}
	pushes, err := tx.Exec(ctx, `
DELETE FROM mesh.deferred_pushes WHERE (node, reserved) IN (
  SELECT node, reserved FROM mesh.deferred_pushes WHERE sent IS NOT NULL AND created_at < mesh.mesh_now() - interval '7 days' LIMIT $1)`,
		limits.Batch)
	if err != nil {
		return false, fmt.Errorf("prune deferred pushes: %w", err)
	}
	_, err = tx.Exec(ctx, `
DELETE FROM mesh.node_parts WHERE (node, kind, name) IN (
  SELECT node, kind, name FROM mesh.node_parts WHERE coalesce(wanted, sent, previous) IS NULL AND generation = 0 FOR UPDATE SKIP LOCKED)`)
	if err != nil {
		return false, fmt.Errorf("prune the rows of removed parts: %w", err)
	}
	return max(pruned.RowsAffected(), pushes.RowsAffected()) == int64(limits.Batch), nil
}

// ForgetModule deletes the rows of a module that no node has any more. Its parts are left to [PruneParts].
func ForgetModule(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "forget what the nodes ran of module "+module, `
DELETE FROM mesh.node_parts WHERE coalesce(wanted, sent) IS NULL AND (kind IN ('module', 'data') AND name = $1 OR kind = 'grant')`, module)
}
