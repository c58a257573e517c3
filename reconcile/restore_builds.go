package reconcile

import (
	"context"
	"crypto/ed25519"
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
	return adoptBuilds(ctx, config, adoptedBy, nil, results)
}

// UpgradeBuilder is the builder's name in the results for [AdoptUpgradeBuilds]. It differs from that of an installation,
// whose builds retention never deletes.
const UpgradeBuilder = "genesis-upgrade"

// AdoptUpgradeBuilds is like [AdoptBuilds] for an upgrade. signingKey verifies the provenance of these results only.
//
// It writes to the database, because the running controller is of an earlier release, and because no API caller may
// supply a build's result.
func AdoptUpgradeBuilds(ctx context.Context, config Config, signingKey ed25519.PublicKey, results []schema.Result) error {
	return adoptBuilds(ctx, config, UpgradeBuilder, signingKey, results)
}

func adoptBuilds(ctx context.Context, config Config, requestedBy string, signingKey ed25519.PublicKey, results []schema.Result) error {
	err := withPool(ctx, config.Database, func(ctx context.Context, pool *store.Pool) error {
		return runInstallerTransaction(ctx, config, pool, func(c *extension.Context, tx pgx.Tx) error {
			for _, result := range results {
				if err := builds.Adopt(ctx, tx, requestedBy, result); err != nil {
					return err
				}
			}
			if signingKey != nil {
				if err := builds.AdoptSigningKey(ctx, tx, requestedBy, signingKey); err != nil {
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
