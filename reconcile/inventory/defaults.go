package inventory

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
)

func addDefaults(ctx context.Context, q Queryer, mesh *compose.Mesh) (err error) {
	mesh.RefusePlaintext = true
	mesh.LegacyDefaults, err = HasLegacyDefaults(ctx, q)
	return err
}

// HasLegacyDefaults returns the value of [compose.Mesh.LegacyDefaults].
func HasLegacyDefaults(ctx context.Context, q Queryer) (legacy bool, err error) {
	return store.Value[bool](ctx, q, "read the installation's defaults", `SELECT EXISTS (SELECT FROM mesh.legacy_defaults)`)
}
