package registries

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/registry"
)

// Clients returns a read-only client for each registry, starting with the active one. The caller must close them.
func (r *Registries) Clients(ctx context.Context, q inventory.Queryer) ([]*registry.Client, error) {
	all, err := inventory.Registries(ctx, q)
	if err != nil {
		return nil, err
	}
	var clients []*registry.Client
	for _, one := range all {
		switch client, err := r.newClient(one, pullPermissions()); {
		case err != nil:
			return nil, err // the other clients have no connection yet
		case one.InUse:
			clients = slices.Insert(clients, 0, client)
		default:
			clients = append(clients, client)
		}
	}
	return clients, nil
}
