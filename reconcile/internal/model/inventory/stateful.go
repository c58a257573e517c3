package inventory

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// LocalData lists the volumes and directories that a module would leave behind if it moved off a node. It
// starts with the storage declared in the module's manifest (see [compose.LocalData]). It then adds
// undeclared volumes that the host reports in use, such as a Dockerfile VOLUME, and the data outside volumes.
// It ends with the generated secrets that only this node can read.
func LocalData(ctx context.Context, q Queryer, module, node string) ([]string, error) {
	var digest string
	err := q.QueryRow(ctx, `
SELECT coalesce((SELECT pinned FROM mesh.assignments WHERE module = $1 AND node = $2), (SELECT digest FROM mesh.manifests WHERE module = $1), '')
FROM mesh.nodes WHERE name = $2`,
		module, node).Scan(&digest)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return nil, fmt.Errorf("look up the manifest that module %s uses on node %s: %w", module, node, err)
	}
	if digest == "" { // the module has no manifest, or the node was removed from the mesh
		return nil, nil
	}
	documents, err := Documents(ctx, q, []string{digest})
	if err != nil {
		return nil, err
	}
	volumes, err := Volumes(ctx, q, api.VolumeListIn{Module: module, Node: node})
	if err != nil {
		return nil, err
	}
	pending, err := PendingVolumes(ctx, q, module)
	if err != nil {
		return nil, err
	}
	data := compose.LocalData(documents[digest])
	for _, volume := range pending {
		if _, name, _ := written.ParseVolumeName(volume.Name); volume.Node == node {
			data = append(data, name+" outside its volumes")
		}
	}
	for _, volume := range volumes {
		named := slices.ContainsFunc(documents[digest].Resources, func(r schema.Resource) bool {
			return slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return m.Volume == volume.Name })
		})
		_, _, isKept := written.ParseVolumeName(volume.Name) // unused while the module is stopped
		if (volume.InUse || (isKept && volume.Superseded.IsZero())) && !named {
			data = append(data, "volume "+volume.Name)
		}
	}
	keys, err := nodeKeys(ctx, q, module, node)
	for _, name := range keys {
		data = append(data, "generated secret "+name)
	}
	return data, err
}

// RefuseRelocation returns an error if the module stores data on any of the nodes, because moving the module
// would leave that data behind.
func RefuseRelocation(ctx context.Context, q Queryer, module string, nodes ...string) error {
	for _, node := range nodes {
		data, err := LocalData(ctx, q, module, node)
		if err != nil {
			return err
		}
		if len(data) == 0 {
			continue
		}
		keys, err := nodeKeys(ctx, q, module, node)
		if err != nil {
			return err
		}
		remedy := "nothing was changed; pass --relocate-stateful to accept that, or use mesh move " + module + " --to NODE"
		if len(data) == len(keys) {
			remedy = "nothing was changed; pass --relocate-stateful to accept that; " + shareKeysRemedy(module, keys)
		}
		return &api.Error{
			Code: api.CodeConflict, Remedy: remedy,
			Message: fmt.Sprintf("%s is stateful: on another node it would start without its data on %s (%s)", module, node, strings.Join(data, ", ")),
		}
	}
	return nil
}

// relocatableModules returns the modules that Mesh would start elsewhere if they were removed from node.
// There are two kinds: modules placed by the scheduler, and mesh-wide providers that would still be needed.
//
// A provider is still needed if a module that uses it runs on another node, is relocatable too, or is waiting
// for a node (drained or not yet placed).
func relocatableModules(ctx context.Context, c *extension.Context, tx pgx.Tx, mesh compose.Mesh, node string) (map[string]bool, error) {
	absent, err := listDrainedOrUnplacedModules(ctx, c, tx)
	if err != nil {
		return nil, err
	}
	here, err := AssignmentsOf(ctx, tx, node)
	if err != nil {
		return nil, err
	}
	moves := map[string]bool{}
	for _, a := range here {
		moves[a.Module] = a.Origin == OriginPlacer || isProviderForAnyConsumer(mesh, a, absent)
	}
	for changed := true; changed; {
		changed = false
		for _, consumer := range mesh.Nodes {
			for _, placed := range compose.Resolve(mesh, consumer.Name).Modules {
				if consumer.Name == node && !moves[placed.Assignment.Module] {
					continue
				}
				for _, b := range placed.Bindings {
					if b.Node == node && !b.Token && !moves[b.Module] && providesServiceToWholeMesh(mesh.On(b.Module, node), b.Provision) {
						moves[b.Module], changed = true, true
					}
				}
			}
		}
	}
	maps.DeleteFunc(moves, func(_ string, moving bool) bool { return !moving })
	return moves, nil
}

func providesServiceToWholeMesh(provider compose.Manifest, provision string) bool {
	return slices.ContainsFunc(provider.Document.Provides, func(p schema.Provision) bool { return p.Name == provision && p.Scope == "mesh" })
}

// checkCanForgetNode checks that a node can be removed from the mesh. It fails if one of the node's stateful
// modules would move to another node and start there without its data.
func checkCanForgetNode(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	if err := LockAssignments(ctx, tx); err != nil {
		return err
	}
	mesh, err := Mesh(ctx, tx)
	if err != nil {
		return err
	}
	moves, err := relocatableModules(ctx, c, tx, mesh, node)
	if err != nil {
		return err
	}
	for _, module := range slices.Sorted(maps.Keys(moves)) {
		if mesh.IsCluster(module) { // its other members have the data; see checkCanLose
			continue
		}
		if err := RefuseRelocation(ctx, tx, module, node); err != nil {
			return err
		}
	}
	return nil
}

// keepStatefulProvidersDuringMoves protects the dependencies of modules that are being drained or moved. Such
// a module briefly has no assignment, so its database, for example, would look unused and be removed. To
// prevent data loss, each dependency with local data is added to keepSet as "module@node".
func keepStatefulProvidersDuringMoves(ctx context.Context, c *extension.Context, tx pgx.Tx, mesh compose.Mesh, keepSet map[string]bool) error {
	unused, err := queryAssignments(ctx, tx, `origin = 'brought' AND module = ANY($1) AND NOT (module || '@' || node = ANY($2))`,
		mesh.Shared(), slices.AppendSeq([]string{}, maps.Keys(keepSet)))
	if err != nil || len(unused) == 0 {
		return err
	}
	consumers, err := listDrainedOrUnplacedModules(ctx, c, tx)
	if err != nil {
		return err
	}
	for _, provider := range unused {
		data, err := LocalData(ctx, tx, provider.Module, provider.Node)
		if err != nil {
			return err
		}
		if len(data) > 0 && isProviderForAnyConsumer(mesh, provider, consumers) {
			keepSet[provider.Module+"@"+provider.Node] = true
		}
	}
	return nil
}

func isProviderForAnyConsumer(mesh compose.Mesh, provider api.Assignment, consumers []string) bool {
	return slices.ContainsFunc(consumers, func(consumer string) bool {
		return slices.ContainsFunc(mesh.Manifests[consumer].Document.Requires, func(r schema.Requirement) bool {
			return providesServiceToWholeMesh(mesh.On(provider.Module, provider.Node), r.Name)
		})
	})
}

// listDrainedOrUnplacedModules lists the modules that a drain removed from their node, and the modules for
// which the scheduler has not yet found a node.
func listDrainedOrUnplacedModules(ctx context.Context, c *extension.Context, tx pgx.Tx) ([]string, error) {
	var drained, reserved []string
	err := tx.QueryRow(ctx, `SELECT ARRAY(SELECT module FROM mesh.drained_assignments)`).Scan(&drained)
	if err == nil && c.Reservations != nil {
		reserved, err = c.Reservations.UnplacedModules(ctx, tx)
	}
	if err != nil {
		return nil, fmt.Errorf("list modules that are drained or waiting for a node: %w", err)
	}
	return append(drained, reserved...), nil
}

// DropUnneeded removes the modules that were added as dependencies and that nothing needs any more.
func DropUnneeded(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	if err := LockAssignments(ctx, tx); err != nil {
		return err
	}
	var found bool // true if Mesh added any assignment as a dependency; otherwise there is nothing to remove
	if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.assignments WHERE origin = 'brought')`).Scan(&found); err != nil || !found {
		return err
	}
	_, err := removeUnusedDependencies(ctx, c, tx)
	return err
}
