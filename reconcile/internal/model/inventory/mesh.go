package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Queryer is a connection pool or a transaction.
type Queryer = extension.Queryer

// Mesh loads all nodes, manifests and assignments, so that the caller can find the provider for any module's
// requirement.
func Mesh(ctx context.Context, q Queryer) (compose.Mesh, error) {
	return loadMesh(ctx, q, func(compose.Mesh) ([]api.Assignment, error) { return Assignments(ctx, q) })
}

// MeshOf is like [Mesh], but loads only the assignments that can affect the given node. Besides the node's
// own assignments, it loads those that are pinned, that provide a service to the whole mesh, or that are
// needed to expand a ${module.nodes} reference.
func MeshOf(ctx context.Context, q Queryer, node string) (compose.Mesh, error) {
	snapshot, err := ReadSnapshot(ctx, q, []string{node})
	return snapshot.Mesh, err
}

// MeshOfModules is like [Mesh], but has only the assignments of some modules.
func MeshOfModules(ctx context.Context, q Queryer, modules ...string) (compose.Mesh, error) {
	return loadMesh(ctx, q, func(compose.Mesh) ([]api.Assignment, error) {
		return queryAssignments(ctx, q, `module = ANY($1)`, modules)
	})
}

// MeshOfDependencies is like [Mesh], but omits the assignments of modules that neither require nor provide anything.
// It is enough to find the providers of any module, but not to compose.
func MeshOfDependencies(ctx context.Context, q Queryer) (compose.Mesh, error) {
	return loadMesh(ctx, q, func(mesh compose.Mesh) ([]api.Assignment, error) {
		var modules []string
		for module, m := range mesh.Manifests {
			if len(m.Document.Provides) > 0 || len(schema.Requirements(m.Document.Requires, m.Document.Resources)) > 0 {
				modules = append(modules, module)
			}
		}
		return queryAssignments(ctx, q, `pinned IS NOT NULL OR module = ANY($1)`, modules)
	})
}

// Snapshot is the part of the mesh that is needed to compose certain nodes.
type Snapshot struct {
	Mesh        compose.Mesh
	Assignments map[string][]api.Assignment // for each of the nodes, sorted by module
}

// ReadSnapshot is like [MeshOf] for several nodes. The number of its queries does not depend on theirs.
func ReadSnapshot(ctx context.Context, q Queryer, nodes []string) (snapshot Snapshot, err error) {
	snapshot.Assignments = make(map[string][]api.Assignment, len(nodes))
	for _, node := range nodes {
		snapshot.Assignments[node] = []api.Assignment{}
	}
	snapshot.Mesh, err = loadMesh(ctx, q, func(mesh compose.Mesh) ([]api.Assignment, error) {
		pinned, err := readPinnedManifests(ctx, q)
		if err != nil {
			return nil, err
		}
		all, err := queryAssignments(ctx, q, `node = ANY($1) OR pinned IS NOT NULL OR module = ANY($2)
  OR module = ANY($3) AND EXISTS (SELECT FROM mesh.assignments own WHERE own.node = ANY($1) AND own.module = ANY($3))`,
			nodes, mesh.Shared(), mesh.Listed(pinned))
		if err != nil {
			return nil, err
		}
		for _, a := range all {
			if own, selected := snapshot.Assignments[a.Node]; selected {
				snapshot.Assignments[a.Node] = append(own, a)
			}
		}
		return all, nil
	})
	return snapshot, err
}

// LacksDependencies reports whether [AddDependencies] would assign anything for the node.
func (s Snapshot) LacksDependencies(node string) bool {
	return len(missingDependencies(s.Mesh, node)) > 0
}

func loadMesh(ctx context.Context, q Queryer, loadAssignments func(compose.Mesh) ([]api.Assignment, error)) (compose.Mesh, error) {
	var mesh compose.Mesh
	used, err := RegistryInUse(ctx, q)
	if err != nil {
		return mesh, err
	}
	if used != nil {
		mesh.InUse = append(mesh.InUse, used.asArtifactStoreProvider())
	}
	if _, mesh.Broker, err = Endpoints(ctx, q); err != nil {
		return mesh, err
	}
	if mesh.Stopped, err = Stopped(ctx, q); err != nil {
		return mesh, err
	}
	if err := addDefaults(ctx, q, &mesh); err != nil {
		return mesh, err
	}
	if err := addHostNamesAndPasswords(ctx, q, &mesh); err != nil {
		return mesh, err
	}
	if err := addDomainsAndConfigs(ctx, q, &mesh); err != nil {
		return mesh, err
	}
	if mesh.Handovers, err = readHandovers(ctx, q); err != nil {
		return mesh, err
	}
	if mesh.Nodes, err = nodesToCompose(ctx, q); err != nil {
		return mesh, err
	}
	if mesh.Manifests, err = manifestsToCompose(ctx, q); err != nil {
		return mesh, err
	}
	if err := addEnvironments(ctx, q, &mesh); err != nil {
		return mesh, err
	}
	if err := LoadDatabases(ctx, q, &mesh); err != nil {
		return mesh, err
	}
	assignments, err := loadAssignments(mesh)
	if err != nil {
		return mesh, err
	}
	var pins []string
	for _, a := range assignments {
		if a.At != "" {
			pins = append(pins, a.At)
		}
	}
	pinned, err := Documents(ctx, q, pins)
	if err != nil {
		return mesh, err
	}
	for _, a := range assignments {
		assignment := compose.Assignment{Module: a.Module, Node: a.Node, Settings: a.Settings, Bindings: a.Bindings}
		if document, ok := pinned[a.At]; ok {
			assignment.Pinned = &compose.Manifest{Digest: a.At, Document: document}
		}
		mesh.Assignments = append(mesh.Assignments, assignment)
	}
	return mesh.Indexed(), nil
}

// Foundations returns, by node, the resources that the installer created. Only the first machine has any.
func Foundations(ctx context.Context, q Queryer) (map[string][]schema.Resource, error) {
	rows, err := q.Query(ctx, `SELECT node, document FROM mesh.foundation_resources ORDER BY id`)
	if err != nil {
		return nil, fmt.Errorf("read the resources that the installer created: %w", err)
	}
	byNode := map[string][]schema.Resource{}
	var node string
	var resource schema.Resource
	_, err = pgx.ForEachRow(rows, []any{&node, &resource}, func() error {
		byNode[node], resource = append(byNode[node], resource), schema.Resource{}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the resources that the installer created: %w", err)
	}
	return byNode, nil
}

// PutFoundation replaces the stored definitions of the resources that run Mesh's own database, broker and
// registry on a node.
func PutFoundation(ctx context.Context, tx pgx.Tx, node string, resources []schema.Resource) error {
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.foundation_resources WHERE node = $1`, node); err != nil {
		return fmt.Errorf("delete old records of the database, broker and registry resources on node %s: %w", node, err)
	}
	for _, resource := range resources {
		_, err := tx.Exec(ctx, `INSERT INTO mesh.foundation_resources (node, id, document) VALUES ($1, $2, $3)`,
			node, resource.ID, resource)
		if err != nil {
			return fmt.Errorf("store foundation resources for node %s: %w", node, err)
		}
	}
	return nil
}
