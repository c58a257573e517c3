package inventory

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/internal/model/optionalproviders"
	"github.com/mesh-control/mesh/schema"
)

// IsOwnModule reports whether a module is part of Mesh. That includes its database providers, unless a user's module has the name.
func IsOwnModule(ctx context.Context, q Queryer, module string) (bool, error) {
	if optionalproviders.Provision(module) == "" && module != "postgres" {
		return ownmodules.Has(module), nil
	}
	var besideController bool
	var resources []schema.Resource
	ready, err := hasCatalogue(ctx, q)
	if ready {
		err = q.QueryRow(ctx, `
SELECT coalesce((SELECT document->'resources' FROM catalogue.sources WHERE module = $1 AND holder), '[]'),
  EXISTS (SELECT FROM catalogue.sources s JOIN catalogue.sources c USING (repository_id) WHERE s.module = $1 AND s.holder AND c.module = 'controller')`,
			module).Scan(&resources, &besideController)
	}
	if err != nil {
		return false, fmt.Errorf("look up the source of %s: %w", module, err)
	}
	return optionalproviders.Is(module, resources) || (module == "postgres" && besideController), nil
}
