package state

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// The installer assigns some modules as an operator would, and "mesh assign --set" changes the origin of the others. They are
// therefore recognised by their names, on the nodes that have a controller.
var (
	// controlPlaneModules have machine-specific settings, and are neither exported nor pruned.
	controlPlaneModules = []string{"broker", "builder", "catalogue", "controller", "host", "registry"}
	// sharedModules also serve applications. They are exported, but not pruned.
	sharedModules = []string{"postgres", schema.IngressModule}
)

// readOwnRepository finds the repository of Mesh's own source.
func (s *snapshot) readOwnRepository(ctx context.Context, tx pgx.Tx) error {
	if len(s.repositories) == 0 { // the catalogue's tables may not exist
		return nil
	}
	err := tx.QueryRow(ctx, `
SELECT coalesce(min(r.url), '') FROM catalogue.sources s JOIN catalogue.repositories r ON r.id = s.repository_id
WHERE s.module = 'controller' AND s.holder`).Scan(&s.ownRepository)
	if err != nil {
		return fmt.Errorf("look up the repository of the controller: %w", err)
	}
	return nil
}

// withoutInstalled hides Mesh's own repository, and the given modules on the controllers' nodes, unless the document names them.
func (s snapshot) withoutInstalled(document schema.Mesh, modules []string) snapshot {
	hasController := map[string]bool{}
	for _, a := range s.assignments {
		if a.Module == "controller" {
			hasController[a.Node] = true
		}
	}
	s.assignments = reject(s.assignments, func(a api.Assignment) bool {
		namesIt := func(w schema.MeshAssignment) bool { return w.Module == a.Module && w.Node == a.Node }
		return hasController[a.Node] && slices.Contains(modules, a.Module) && !slices.ContainsFunc(document.Assignments, namesIt)
	})
	s.repositories = slices.DeleteFunc(slices.Clone(s.repositories), func(r api.Repository) bool {
		namesIt := func(w schema.MeshRepository) bool { return repositoryKey(w.URL) == repositoryKey(r.URL) }
		return r.URL == s.ownRepository && !slices.ContainsFunc(document.Repositories, namesIt)
	})
	return s
}
