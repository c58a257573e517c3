// Package survey answers which data each module has, and on which nodes. Backups, restore points, moves and recoveries all plan
// from it. It changes nothing.
package survey

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/schema"
)

// Survey is one reading of the mesh.
type Survey struct {
	Mesh     compose.Mesh
	Volumes  map[string][]api.Volume // as reported, by module
	pending  []api.Volume            // see [inventory.PendingVolumes]
	Assigned map[string][]string     // nodes by module
	// Deployed holds the manifests that were last pushed, by module and node.
	Deployed    map[string]map[string]schema.Manifest
	Unreachable []string
	Cluster     inventory.Cluster
	Conflicts   moduledata.Conflicts
	Incomplete  moduledata.Incomplete
	Removals    map[string]moduledata.Hold
}

// Take reads the mesh.
func Take(ctx context.Context, q extension.Queryer) (s *Survey, err error) {
	s = &Survey{Volumes: map[string][]api.Volume{}, Assigned: map[string][]string{}}
	if s.Mesh, err = inventory.Mesh(ctx, q); err != nil {
		return nil, err
	}
	for _, a := range s.Mesh.Assignments {
		s.Assigned[a.Module] = append(s.Assigned[a.Module], a.Node)
	}
	volumes, err := inventory.Volumes(ctx, q, api.VolumeListIn{})
	if err != nil {
		return nil, err
	}
	for _, v := range volumes {
		s.Volumes[v.Module] = append(s.Volumes[v.Module], v)
	}
	if s.pending, err = inventory.PendingVolumes(ctx, q, ""); err != nil {
		return nil, err
	}
	if s.Deployed, err = readDeployed(ctx, q, s.Mesh); err != nil {
		return nil, err
	}
	if s.Incomplete, err = moduledata.ReadIncomplete(ctx, q); err != nil {
		return nil, err
	}
	if s.Removals, err = moduledata.Removals(ctx, q); err != nil {
		return nil, err
	}
	if s.Conflicts, err = moduledata.ReadConflicts(ctx, q); err != nil {
		return nil, err
	}
	if s.Cluster, err = inventory.ReadCluster(ctx, q); err != nil {
		return nil, err
	}
	s.Unreachable, err = nodehealth.Unreachable(ctx, q)
	return s, err
}

func readDeployed(ctx context.Context, q extension.Queryer, mesh compose.Mesh) (map[string]map[string]schema.Manifest, error) {
	byNode, err := store.Value[map[string]map[string]string](ctx, q, "list the deployed modules", `
SELECT coalesce(jsonb_object_agg(name, body->'modules'), '{}') FROM mesh.nodes,
  LATERAL (SELECT body FROM mesh.declarations WHERE node = name ORDER BY epoch DESC, generation DESC LIMIT 1) d`)
	if err != nil {
		return nil, err
	}
	digests := map[string]bool{}
	for _, modules := range byNode {
		for _, digest := range modules {
			digests[digest] = true
		}
	}
	documents, err := inventory.Documents(ctx, q, slices.Collect(maps.Keys(digests)))
	if err != nil {
		return nil, err
	}
	deployed := map[string]map[string]schema.Manifest{}
	for node, modules := range byNode {
		for module, digest := range modules {
			if deployed[module] == nil {
				deployed[module] = map[string]schema.Manifest{}
			}
			document, known := documents[digest]
			if !known { // a surviving node got it after the mesh's backup, and its files must still be backed up
				document = mesh.Manifests[module].Document
			}
			deployed[module][node] = document
		}
	}
	return deployed, nil
}

// ManifestOn returns the version of a module that is deployed on a node, or else its newest build.
func (s *Survey) ManifestOn(module, node string) schema.Manifest {
	if manifest, deployed := s.Deployed[module][node]; deployed {
		return manifest
	}
	return s.Mesh.Manifests[module].Document
}
