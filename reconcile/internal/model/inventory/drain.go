package inventory

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// planDrain returns the effect of a drain on each module of a node. Modules placed by the scheduler move to
// other nodes; manually assigned ones stop until the node is uncordoned.
func planDrain(ctx context.Context, c *extension.Context, tx pgx.Tx, node string, relocateStateful bool) (api.DrainPlan, error) {
	plan := api.DrainPlan{Node: node, Modules: []api.DrainedModule{}}
	if err := RequireNode(ctx, tx, node); err != nil {
		return plan, err
	}
	mesh, err := Mesh(ctx, tx)
	if err != nil {
		return plan, err
	}
	var secrets map[string][]string
	if c.ModuleSecrets != nil {
		if secrets, err = c.ModuleSecrets.SuppliedNames(ctx, tx, node); err != nil {
			return plan, err
		}
	}
	stays, err := unmovableStatefulModules(ctx, c, tx, mesh, node, relocateStateful)
	if err != nil {
		return plan, err
	}
	exemptEssentialModulesFromDrain(mesh, node, stays)
	for _, a := range mesh.Assignments {
		if a.Node != node {
			continue
		}
		module := api.DrainedModule{Module: a.Module, Stays: stays[a.Module], Secrets: secrets[a.Module]}
		if module.Data, err = LocalData(ctx, tx, a.Module, node); err != nil {
			return plan, err
		}
		for _, other := range mesh.Assignments {
			if other.Module == a.Module && other.Node != node {
				module.Elsewhere = append(module.Elsewhere, other.Node)
			}
		}
		plan.Modules = append(plan.Modules, module)
	}
	slices.SortFunc(plan.Modules, func(a, b api.DrainedModule) int { return strings.Compare(a.Module, b.Module) })
	if c.Capacity != nil {
		moved, err := c.Capacity.Elsewhere(ctx, tx, node)
		if err != nil {
			return plan, err
		}
		plan.Moved(moved)
	}
	return plan, nil
}

// unmovableStatefulModules returns the stateful modules that a drain must leave on the node, each with the
// reason.
//
// If the scheduler placed the module, it stays unless relocateStateful is set. Otherwise it stays if another
// module will still need it after the drain, even from a different node.
func unmovableStatefulModules(
	ctx context.Context, c *extension.Context, tx pgx.Tx, mesh compose.Mesh, node string, relocateStateful bool,
) (map[string]string, error) {
	moves, err := relocatableModules(ctx, c, tx, mesh, node)
	if err != nil {
		return nil, err
	}
	here, err := AssignmentsOf(ctx, tx, node)
	if err != nil {
		return nil, err
	}
	stays := map[string]string{}
	for _, a := range here {
		data, err := LocalData(ctx, tx, a.Module, node)
		switch {
		case err != nil:
			return nil, err
		case mesh.IsCluster(a.Module) && a.Origin != OriginPlacer:
			stays[a.Module] = "the cluster would lack a member; assign another, and then unassign this one"
		case !moves[a.Module] || len(data) == 0:
		case a.Origin != OriginPlacer:
			stays[a.Module] = "it is stateful, and modules that keep running use its data"
		case !relocateStateful:
			stays[a.Module] = fmt.Sprintf("it is stateful (%s); mesh move %s --to NODE moves it with its data, and --relocate-stateful without",
				strings.Join(data, ", "), a.Module)
		}
	}
	return stays, nil
}

// exemptEssentialModulesFromDrain adds to reasonsToStay the modules that must keep running on a drained node.
// A module is essential if Mesh itself needs it, or if it serves another module that keeps running.
//
// Any earlier reason for such a module is overwritten, because it may suggest --relocate-stateful. That flag
// cannot move an essential module.
func exemptEssentialModulesFromDrain(mesh compose.Mesh, node string, reasonsToStay map[string]string) {
	count, required := map[string]int{}, map[string]bool{}
	for _, a := range mesh.Assignments {
		count[a.Module]++
	}
	for _, module := range ownmodules.Essential.Modules() {
		if count[module] == 1 {
			reasonsToStay[module], required[module] = "the mesh has no other "+module, true
		}
	}
	reasonsToStay[schema.IngressModule], required[schema.IngressModule] = "it forwards requests to the other nodes", true
	reasonsToStay[hostModule], required[hostModule] = "the node would return to the mesh-host that was first installed", true
	for _, used := range mesh.InUse {
		if used.Node == node {
			reasonsToStay[used.Module], required[used.Module] = "the whole mesh uses it; switch to another with mesh registry move", true
		}
	}
	for changed := true; changed; {
		changed = false
		for _, consumer := range mesh.Nodes {
			for _, placed := range compose.Resolve(mesh, consumer.Name).Modules {
				name := placed.Assignment.Module
				if consumer.Name == node && reasonsToStay[name] == "" {
					continue // this consumer is drained too
				}
				for _, binding := range placed.Bindings {
					if binding.Node == node && binding.Module != compose.FoundationModule && !required[binding.Module] {
						reasonsToStay[binding.Module] = fmt.Sprintf("%s on %s needs its %s", name, consumer.Name, binding.Provision)
						required[binding.Module], changed = true, true
					}
				}
			}
		}
	}
}
