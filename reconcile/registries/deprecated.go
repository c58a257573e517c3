package registries

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/registry"
)

// Retained calls [Registries.RetentionClient].
//
// Deprecated: use RetentionClient.
func (r *Registries) Retained(ctx context.Context, q inventory.Queryer) (*registry.Client, error) {
	return r.RetentionClient(ctx, q)
}
