package reconcile

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// AdoptBuilds records builds that the installer ran for a restored mesh as their modules' current manifests. It is
// idempotent.
func AdoptBuilds(ctx context.Context, config Config, results []schema.Result) error {
	err := withPool(ctx, config.Database, func(ctx context.Context, pool *store.Pool) error {
		return runInstallerTransaction(ctx, config, pool, func(c *extension.Context, tx pgx.Tx) error {
			for _, result := range results {
				if err := builds.Adopt(ctx, tx, adoptedBy, result); err != nil {
					return err
				}
			}
			return inventory.InvalidateAll(ctx, c, tx)
		})
	})
	if err != nil {
		return fmt.Errorf("record the installer's builds: %w", err)
	}
	return nil
}
