package inventory

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
)

func addDefaults(ctx context.Context, q Queryer, mesh *compose.Mesh) error {
	mesh.RefusePlaintext = true
	row := q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.legacy_defaults), coalesce((SELECT lowest FROM mesh.controller_protocol), 0)`)
	if err := row.Scan(&mesh.LegacyDefaults, &mesh.ControllerProtocol); err != nil {
		return fmt.Errorf("read the installation's defaults: %w", err)
	}
	return nil
}

// HasLegacyDefaults returns the value of [compose.Mesh.LegacyDefaults].
func HasLegacyDefaults(ctx context.Context, q Queryer) (legacy bool, err error) {
	return store.Value[bool](ctx, q, "read the installation's defaults", `SELECT EXISTS (SELECT FROM mesh.legacy_defaults)`)
}
