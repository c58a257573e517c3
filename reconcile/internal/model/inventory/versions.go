package inventory

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// RestoreDomain is like [AddDomain], but also accepts a default name.
func RestoreDomain(ctx context.Context, c *extension.Context, tx pgx.Tx, domain api.Domain) error {
	if err := AddDomain(ctx, c, tx, domain); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "restore host name "+domain.Host,
		`UPDATE mesh.domains SET is_default = $2 WHERE host = $1`, domain.Host, domain.Default)
}

// RestoreGrants gives an unassigned module the grants that it had.
func RestoreGrants(ctx context.Context, tx pgx.Tx, module string, grants []string) error {
	return store.Exec(ctx, tx, "restore the grants of "+module,
		`INSERT INTO mesh.module_grants (module, name) SELECT $1, unnest($2::text[]) ON CONFLICT DO NOTHING`, module, grants)
}
