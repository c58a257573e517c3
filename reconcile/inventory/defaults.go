package inventory

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
)

func addDefaults(ctx context.Context, q Queryer, mesh *compose.Mesh) error {
	err := q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.legacy_defaults), NOT EXISTS (SELECT FROM mesh.legacy_plaintext)`).
		Scan(&mesh.LegacyDefaults, &mesh.RefusePlaintext)
	if err != nil {
		return fmt.Errorf("read the installation's defaults: %w", err)
	}
	return nil
}

// HasLegacyDefaults returns the value of [compose.Mesh.LegacyDefaults].
func HasLegacyDefaults(ctx context.Context, q Queryer) (legacy bool, err error) {
	return store.Value[bool](ctx, q, "read the installation's defaults", `SELECT EXISTS (SELECT FROM mesh.legacy_defaults)`)
}
