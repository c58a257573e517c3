package delivery

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
)

// Draft is a node's declaration as composed for a release. It is not stored as the node's desired state.
type Draft struct {
	splice.State
	Resolution compose.Resolution
	Blocked    []api.Blocked
	Stale      []string // other nodes that are affected by newly generated secrets
}

// ReadComposed returns a node's desired state, which is empty if it has not been composed yet.
func ReadComposed(ctx context.Context, q inventory.Queryer, node string) (splice.State, error) {
	all, err := readComposedStates(ctx, q, []string{node}, false)
	if all[node] == nil {
		return splice.Empty(node), err
	}
	return all[node].state(), nil
}

// SectionsOf returns the extensions' additions to the declarations of a module's nodes. It must be called outside
// a transaction.
func SectionsOf(ctx context.Context, c *extension.Context, module string) (map[string]extension.Section, error) {
	assignments, err := inventory.AssignmentsTo(ctx, c.Store, module)
	if err != nil {
		return nil, err
	}
	sections := map[string]extension.Section{}
	for _, a := range assignments {
		if sections[a.Node], err = SectionsOfNode(ctx, c, a.Node); err != nil {
			return nil, err
		}
	}
	return sections, nil
}

// ComposeDraft composes a node's declaration from its assignments, except that the modules in versions have the
// given version, and providers the address at which they run. It assigns missing dependencies and generates missing secrets.
func (d *Delivery) ComposeDraft(
	ctx context.Context, c *extension.Context, tx pgx.Tx, node string, sections extension.Section, versions map[string]splice.Version,
) (Draft, error) {
	var draft Draft
	mesh, affected, err := assignDependencies(ctx, tx, d.config.Secrets, node)
	if err != nil {
		return draft, err
	}
	if draft.Assignments, err = inventory.AssignmentsOf(ctx, tx, node); err != nil {
		return draft, err
	}
	draft.Assignments = withConfigRevisions(mesh, draft.Assignments)
	for i, a := range draft.Assignments {
		if version, ok := versions[a.Module]; ok {
			draft.Assignments[i].Settings, draft.Assignments[i].Bindings, draft.Assignments[i].Config = version.Settings, version.Bindings, version.Config
		}
	}
	assignments := slices.Clone(mesh.Assignments)
	for i, a := range assignments {
		if version, ok := versions[a.Module]; ok && a.Node == node {
			manifest, err := inventory.ResolvePin(ctx, c, tx, a.Module, version.Manifest)
			if err != nil {
				return draft, err
			}
			assignments[i].Pinned, assignments[i].Settings, assignments[i].Bindings = &manifest, version.Settings, version.Bindings
			assignments[i].Config = &version.Config
		}
	}
	if err := pinRunningAddresses(ctx, tx, mesh, assignments); err != nil {
		return draft, err
	}
	foundation, err := inventory.Foundation(ctx, tx, node)
	if err != nil {
		return draft, err
	}
	generations, err := moduledata.Records(ctx, tx)
	if err != nil {
		return draft, err
	}
	pinned := slices.Collect(maps.Keys(versions))
	mesh.Protections.KeepsDeployed = c.Parent.Release.KeepsProtection
	mesh.RefusePlaintext = c.Parent.Release.RefusesPlaintext
	mesh.Reverts = c.Parent.Release.Reverts
	out, stale, err := composeDeclaration(ctx, tx, d.config.Secrets, c.Devices, sections, mesh.WithAssignments(assignments), foundation, node, pinned...)
	if err == nil {
		err = declareGenerations(ctx, tx, &out, mesh, generations)
	}
	draft.Declaration, draft.Resolution, draft.Blocked = out.Declaration, out.Resolution, out.Blocked
	draft.Stale = slices.Concat(affected, stale)
	return draft, err
}
