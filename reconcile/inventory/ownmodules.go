package inventory

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/internal/optionalproviders"
	"github.com/mesh-control/mesh/schema"
)

// IsOwnModule reports whether a module is part of Mesh. That includes mesh-redis and mesh-mysql, unless a user's module has the name.
func IsOwnModule(ctx context.Context, q Queryer, module string) (bool, error) {
	if optionalproviders.Provision(module) == "" {
		return ownmodules.Has(module), nil
	}
	var hasCatalogue bool
	var resources []schema.Resource
	err := q.QueryRow(ctx, `SELECT EXISTS (SELECT FROM pg_tables WHERE (schemaname, tablename) = ('catalogue', 'sources'))`).Scan(&hasCatalogue)
	if err == nil && hasCatalogue {
		err = q.QueryRow(ctx, `SELECT coalesce((SELECT document->'resources' FROM catalogue.sources WHERE module = $1 AND holder), '[]')`, module).Scan(&resources)
	}
	if err != nil {
		return false, fmt.Errorf("look up the source of %s: %w", module, err)
	}
	return optionalproviders.Is(module, resources), nil
}
