package operations

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// checkPromotedGuards refuses a promotion that would open pages which the Compose file restricts. Composition cannot, because a
// promotion keeps the deployed protections, as a rollback does.
func checkPromotedGuards(ctx context.Context, r *runner) error {
	if r.Promotion == nil {
		return nil
	}
	mesh, err := inventory.Mesh(ctx, r.Store)
	if err != nil {
		return err
	}
	promoted := mesh.Manifests[r.Module]
	built := promoted.Document.Compose
	if built == nil || len(built.Guards) == 0 {
		return nil
	}
	assignment := compose.Assignment{Module: r.Module}
	for _, a := range mesh.Assignments {
		if a.Module == r.Module {
			assignment = a
		}
	}
	assignment.Pinned = &promoted
	if blocked := mesh.Protections.CheckProxyGuards(compose.ProtectedModule(mesh, assignment), built.Guards); blocked != nil {
		return &api.Error{Code: api.CodeBlocked, Message: r.Module + " is not promoted: " + blocked.Message, Remedy: blocked.Remedy}
	}
	return nil
}
