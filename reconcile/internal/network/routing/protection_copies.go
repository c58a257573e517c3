package routing

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/reconcile/internal/model/routeconditions"
)

// openCopies stops an environment's module, or a repository's previews, from inheriting a kind of protection from production. It returns
// the IDs that they have inherited, or notSet if there is none.
func openCopies(ctx context.Context, c *extension.MethodContext, routes api.RouteSelector, kind protection.Kind, notSet error) ([]string, error) {
	if routes.Host+routes.Path != "" {
		return nil, notSet
	}
	mesh, err := inventory.MeshOf(ctx, c.Tx, "")
	if err != nil {
		return nil, err
	}
	environments, err := inventory.EnvironmentsByModule(ctx, c.Tx) // the mesh lacks them before their first build
	if err != nil {
		return nil, err
	}
	var copies []protection.Subject
	for module := range environments {
		if subject := protection.SubjectOf(module, environments); subject.IsSelectedBy(routes) {
			copies = append(copies, subject)
		}
	}
	var ids []string
	for _, e := range mesh.Protections.Entries {
		isInherited := slices.ContainsFunc(copies, func(s protection.Subject) bool { return s.Inherits(e) })
		awaitsPreviews := routes.Previews && !e.Previews && mesh.Manifests[e.Target].Document.Source.Repository == routes.Target
		if e.Kind() == kind && !e.Opens && (isInherited || awaitsPreviews) {
			ids = append(ids, e.ID)
		}
	}
	if len(ids) == 0 {
		return nil, notSet
	}
	if err := routeconditions.Open(ctx, c.Tx, routes, kind); err != nil {
		return nil, err
	}
	return ids, inventory.InvalidateRouted(ctx, c.Context, c.Tx)
}
