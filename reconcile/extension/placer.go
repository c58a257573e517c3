package extension

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
)

// Placer changes a module's replicas as part of a larger operation, such as a release.
type Placer interface {
	// Update is [api.PlacementPut] in the transaction m.Tx, without the permission check. It chooses the nodes
	// immediately and deterministically, so a dry run that is rolled back predicts the real one.
	Update(ctx context.Context, m *MethodContext, in api.PlaceIn) (api.PlaceOut, error)
}
