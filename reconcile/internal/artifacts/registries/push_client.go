package registries

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// ModuleClient returns a client that can read and push the modules in the active registry. The caller must close it.
func (r *Registries) ModuleClient(ctx context.Context, q inventory.Queryer) (*registry.Client, error) {
	used, err := inventory.RegistryInUse(ctx, q)
	if err != nil {
		return nil, err
	}
	if used == nil {
		return nil, ErrNone
	}
	return r.newClient(*used, []registry.Access{{Repository: repositoryPatterns[0], Actions: []string{registry.ActionPull, registry.ActionPush}}})
}
