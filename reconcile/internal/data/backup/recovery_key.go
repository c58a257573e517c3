package backup

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// RecoveryKeyCreator returns the operator who created the recovery key, or "".
func RecoveryKeyCreator(ctx context.Context, q extension.Queryer) (operator string, _ error) {
	return store.Value[string](ctx, q, "look up the creator of the recovery key", `SELECT coalesce((SELECT made_by FROM mesh.recovery_key), '')`)
}
