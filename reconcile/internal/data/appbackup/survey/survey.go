// Package survey answers which data each module has, and on which nodes. Backups, restore points, moves and recoveries all plan
// from it. It changes nothing.
package survey

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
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
func Take(ctx context.Context, q extension.Queryer) (*Survey, error) {
	mesh, err := inventory.Mesh(ctx, q)
	if err != nil {
		return nil, err
	}
	return take(ctx, q, mesh, "")
}

// TakeOf is like [Take], but knows only one module's data, and the databases that it shares.
func TakeOf(ctx context.Context, q extension.Queryer, module string) (*Survey, error) {
	mesh, err := inventory.MeshOfModules(ctx, q, module, dbcluster.Module)
	if err != nil {
		return nil, err
	}
	return take(ctx, q, mesh, module)
}

// take reads the data of one module, or of all for "".
func take(ctx context.Context, q extension.Queryer, mesh compose.Mesh, module string) (*Survey, error) {
	s := &Survey{Mesh: mesh, Volumes: map[string][]api.Volume{}, Assigned: map[string][]string{}}
	for _, a := range s.Mesh.Assignments {
		s.Assigned[a.Module] = append(s.Assigned[a.Module], a.Node)
	}
	volumes, err := inventory.Volumes(ctx, q, api.VolumeListIn{Module: module})
	if err != nil {
		return nil, err
	}
	for _, v := range volumes {
		s.Volumes[v.Module] = append(s.Volumes[v.Module], v)
	}
	if s.pending, err = inventory.PendingVolumes(ctx, q, module); err != nil {
		return nil, err
	}
	if s.Deployed, err = readDeployed(ctx, q, mesh, withProviders(mesh, module)); err != nil {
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

// withProviders returns a module and the providers of its own and shared databases. It returns nil for "".
func withProviders(mesh compose.Mesh, module string) []string {
	if module == "" {
		return nil
	}
	modules := []string{module}
	for _, owner := range slices.AppendSeq([]string{module}, maps.Values(mesh.Shares[module])) {
		for _, database := range mesh.Databases[owner] {
			modules = append(modules, database.Provider)
		}
	}
	return modules
}

func readDeployed(
	ctx context.Context, q extension.Queryer, mesh compose.Mesh, modules []string,
) (map[string]map[string]schema.Manifest, error) {
	sent, err := delivery.SentManifests(ctx, q, modules)
	if err != nil {
		return nil, err
	}
	digests := make([]string, len(sent))
	for i, manifest := range sent {
		digests[i] = manifest.Digest
	}
	documents, err := inventory.Documents(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	deployed := map[string]map[string]schema.Manifest{}
	for _, manifest := range sent {
		document, known := documents[manifest.Digest]
		if !known { // a surviving node got it after the mesh's backup, and its files must still be backed up
			document = mesh.Manifests[manifest.Module].Document
		}
		if deployed[manifest.Module] == nil {
			deployed[manifest.Module] = map[string]schema.Manifest{}
		}
		for _, node := range manifest.Nodes {
			deployed[manifest.Module][node] = document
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
