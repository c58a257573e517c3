package registries

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// RestoreNewest points the tag through which builds find a module's images at its recorded manifest, or removes the tag.
func (r *Registries) RestoreNewest(ctx context.Context, q inventory.Queryer, module string) error {
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return err
	}
	used, err := inventory.RegistryInUse(ctx, q)
	if err != nil {
		return err
	}
	if used == nil {
		return ErrNone
	}
	client, err := r.newClient(*used, []registry.Access{
		{Repository: repositoryPatterns[0], Actions: []string{registry.ActionPull, registry.ActionPush, registry.ActionDelete}},
	})
	if err != nil {
		return err
	}
	defer client.Close()
	if current, built := manifests[module]; built {
		return client.SetNewest(ctx, module, current.Digest)
	}
	return client.RemoveNewest(ctx, module)
}
