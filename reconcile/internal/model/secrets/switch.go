package secrets

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// UseDatabase is [api.DatabaseUse] within the caller's transaction.
func UseDatabase(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.DatabaseUseIn) (api.Database, error) {
	out, err := useDatabase(ctx, &extension.MethodContext{Context: c, Tx: tx}, in)
	return out.Database, err
}
