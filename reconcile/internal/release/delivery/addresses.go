package delivery

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// movedReplica is a replica of an [plan.AddressMove].
type movedReplica struct {
	Module, Node     string
	Running, Desired []schema.Provision
}

// withRunningAddresses returns the desired provisions at the addresses that they have now, and the names of those that differ.
func (m movedReplica) withRunningAddresses() (provisions []schema.Provision, moved []string) {
	provisions = slices.Clone(m.Desired)
	for i, desired := range provisions {
		for _, running := range m.Running {
			if running.Name == desired.Name && (running.Port != desired.Port || running.Host != desired.Host) {
				provisions[i].Port = running.Port
				provisions[i].Host = running.Host
				moved = append(moved, desired.Name)
			}
		}
	}
	return provisions, moved
}

// MovedReplicas are those of the providers whose next release changes their address.
type MovedReplicas []movedReplica

// ReadMovedReplicas reads the replicas only of the providers whose stored builds differ in an address, which is rare.
func ReadMovedReplicas(ctx context.Context, q inventory.Queryer) (MovedReplicas, error) {
	all, err := store.Rows(ctx, q, pgx.RowToStructByPos[movedReplica], "compare the providers' addresses", `
WITH candidates AS MATERIALIZED (
  SELECT module FROM mesh.manifest_documents, jsonb_path_query(document, '$.provides[*]') p
  WHERE module = ANY(ARRAY(SELECT module FROM mesh.placed_manifests WHERE document->'provides' <> '[]'))
  GROUP BY module, p->'name' HAVING count(DISTINCT (p->'port', p->'host')) > 1)
SELECT a.module, a.node, running.document->'provides', desired.document->'provides'
FROM mesh.assignments a JOIN mesh.manifests newest USING (module) LEFT JOIN mesh.reports r USING (node)
  JOIN mesh.node_parts p ON (p.node, p.kind, p.name) = (a.node, 'module', a.module) AND p.sent IS NOT NULL,
  mesh.manifest_documents running, mesh.manifest_documents desired
WHERE a.module IN (SELECT module FROM candidates) AND desired.digest = coalesce(a.pinned, newest.digest) AND running.digest = coalesce(
    CASE r.body->'inventory'->'modules'->a.module->>'outcome' WHEN 'rolled-back' THEN r.body->'inventory'->'releases'->>a.module END,
    `+sentManifestSQL+`)
  AND running.document->'provides' <> desired.document->'provides'
ORDER BY 1, 2`)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(all, func(m movedReplica) bool {
		_, moved := m.withRunningAddresses()
		return len(moved) == 0
	}), nil
}

// readAddressMoves returns the pending changes of providers' addresses, and then those of host names. Both lists are sorted by provider.
func readAddressMoves(ctx context.Context, q inventory.Queryer) ([]plan.AddressMove, error) {
	moves, err := readProviderMoves(ctx, q)
	if err != nil {
		return nil, err
	}
	routes, err := readRouteMoves(ctx, q)
	return append(moves, routes...), err
}

func readProviderMoves(ctx context.Context, q inventory.Queryer) (moves []plan.AddressMove, _ error) {
	replicas, err := ReadMovedReplicas(ctx, q)
	if err != nil {
		return nil, err
	}
	if len(replicas) == 0 {
		return nil, nil
	}
	mesh, err := inventory.MeshOfDependencies(ctx, q)
	if err != nil {
		return nil, err
	}
	users := indexConsumers(mesh)
	for _, replica := range replicas {
		if len(moves) == 0 || moves[len(moves)-1].Provider != replica.Module {
			moves = append(moves, plan.AddressMove{Provider: replica.Module, Consumers: map[string][]string{}})
		}
		move := &moves[len(moves)-1]
		move.Nodes = append(move.Nodes, replica.Node)
		_, provisions := replica.withRunningAddresses()
		for _, provision := range provisions {
			for _, user := range users[offer{replica.Module, replica.Node, provision}] {
				move.Consumers[user.Module] = append(move.Consumers[user.Module], user.Node)
			}
		}
	}
	return moves, nil
}

// offer is a provision of one replica.
type offer struct{ module, node, provision string }

func indexConsumers(mesh compose.Mesh) map[offer][]compose.Assignment {
	users := map[offer][]compose.Assignment{}
	for _, node := range mesh.Nodes {
		for _, placed := range compose.Resolve(mesh, node.Name).Modules {
			for provision, binding := range placed.Bindings {
				if key := (offer{binding.Module, binding.Node, provision}); binding.Module != placed.Assignment.Module {
					users[key] = append(users[key], placed.Assignment)
				}
			}
		}
	}
	return users
}

// PinRunningAddresses changes assignments so that consumers are bound to the providers as they run. The providers' own resources
// stay as desired.
func (replicas MovedReplicas) PinRunningAddresses(mesh compose.Mesh, assignments []compose.Assignment) {
	for _, replica := range replicas {
		i := slices.IndexFunc(assignments, func(a compose.Assignment) bool { return a.Module == replica.Module && a.Node == replica.Node })
		if i < 0 {
			continue
		}
		manifest, _ := mesh.Manifest(assignments[i])
		replica.Desired = manifest.Document.Provides
		manifest.Document.Provides, _ = replica.withRunningAddresses()
		assignments[i].Pinned = &manifest
	}
}
