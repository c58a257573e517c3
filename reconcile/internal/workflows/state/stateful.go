package state

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// applyWithoutMovingData applies the changes, and fails if that moves a stateful module without the operator's consent.
func (d changeSet) applyWithoutMovingData(ctx context.Context, c *extension.MethodContext, in api.StateIn) ([]string, error) {
	if len(d.summary) == 0 {
		return nil, nil
	}
	before, err := nodesByModule(ctx, c.Tx)
	if err != nil {
		return nil, err
	}
	for i := range d.place {
		d.place[i].RelocateStateful = in.RelocateStateful
	}
	notes, err := d.applyChanges(ctx, c, c.Tx, in.Prune)
	if err != nil {
		return nil, err
	}
	if in.RelocateStateful {
		return notes, nil
	}
	return notes, refuseStatefulMoves(ctx, c.Tx, before)
}

// nodesByModule returns the nodes that each module runs on. It includes modules that Mesh is about to assign
// automatically as dependencies.
func nodesByModule(ctx context.Context, tx pgx.Tx) (map[string][]string, error) {
	mesh, err := inventory.Mesh(ctx, tx)
	if err != nil {
		return nil, err
	}
	nodes := map[string][]string{}
	shared := mesh.Shared()
	recorded, err := inventory.Assignments(ctx, tx)
	if err != nil {
		return nil, err
	}
	for _, a := range recorded {
		// Skip a module that was added as a dependency and serves only its own node. Such a module follows
		// its consumer from node to node, so the next loop recomputes its location.
		if a.Origin != inventory.OriginBrought || slices.Contains(shared, a.Module) {
			nodes[a.Module] = append(nodes[a.Module], a.Node)
		}
	}
	for _, node := range mesh.Nodes {
		for _, a := range compose.Resolve(mesh, node.Name).Brought() {
			nodes[a.Module] = append(nodes[a.Module], a.Node)
		}
	}
	return nodes, nil
}

// refuseStatefulMoves returns an error if a stateful module was given another node, which would lack its
// data. previousNodes holds each module's nodes before the mesh.json was applied.
func refuseStatefulMoves(ctx context.Context, tx pgx.Tx, previousNodes map[string][]string) error {
	after, err := nodesByModule(ctx, tx)
	if err != nil {
		return err
	}
	for _, module := range slices.Sorted(maps.Keys(previousNodes)) {
		if len(without(after[module], previousNodes[module])) == 0 {
			continue
		}
		if err := inventory.RefuseRelocation(ctx, tx, module, without(previousNodes[module], after[module])...); err != nil {
			return err
		}
		if err := (inventory.NewReplica{Module: module, Present: previousNodes[module], Named: true}).Check(ctx, tx); err != nil {
			return err
		}
	}
	return nil
}
