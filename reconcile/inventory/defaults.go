package inventory

import (
	"context"
	"fmt"
)

// HasLegacyDefaults returns the value of [compose.Mesh.LegacyDefaults].
func HasLegacyDefaults(ctx context.Context, q Queryer) (legacy bool, err error) {
	if err := q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.legacy_defaults)`).Scan(&legacy); err != nil {
		return false, fmt.Errorf("read the installation's defaults: %w", err)
	}
	return legacy, nil
}
