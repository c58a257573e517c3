package rollout

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// CheckCanPush returns an error if a push of the node would be refused, would overlap with an operation, or would deploy
// something without consent.
func CheckCanPush(ctx context.Context, caller api.Caller, node string, pushPending bool) error {
	active, err := api.OperationList.Do(ctx, caller, api.OperationListIn{Active: true})
	if err != nil {
		return fmt.Errorf("list the unfinished operations: %w", err)
	}
	if len(active.Operations) > 0 && !pushPending {
		return fmt.Errorf("%s is unfinished; wait for it, or pass --push-pending", active.Operations[0].Name())
	}
	plan, err := api.DeliveryPlan.Do(ctx, caller, api.PlanIn{Nodes: []string{node}})
	if err != nil {
		return fmt.Errorf("plan a push of node %s: %w", node, err)
	}
	for _, p := range plan.Nodes {
		if p.Suspended != "" {
			return fmt.Errorf("node %s is %s; run mesh node resume %[1]s", node, p.Suspended)
		}
		if pending := append(pendingModules(p), p.RolledBack...); len(pending) > 0 && !pushPending {
			return fmt.Errorf("it would also push the pending changes to %s; review them with mesh plan %s, and undo them or pass --push-pending", abbreviate(pending), node)
		}
	}
	return nil
}

// CheckOnlyControlPlaneIsPending returns an error if a push of the node would also change another module.
func CheckOnlyControlPlaneIsPending(ctx context.Context, caller api.Caller, node string) error {
	plan, err := api.DeliveryPlan.Do(ctx, caller, api.PlanIn{Nodes: []string{node}})
	if err != nil {
		return fmt.Errorf("plan a push of node %s: %w", node, err)
	}
	for _, p := range plan.Nodes {
		others := slices.DeleteFunc(append(pendingModules(p), p.RolledBack...), func(module string) bool { return slices.Contains(controlPlane, module) })
		if len(others) > 0 {
			return fmt.Errorf("a push would also change %s; review that with mesh plan %s, push or undo it, and run this command again", abbreviate(others), node)
		}
	}
	return nil
}

// pendingOn returns the modules that a push of the nodes would change or hold back.
func pendingOn(ctx context.Context, caller api.Caller, nodes []string) (modules []string, _ error) {
	plan, err := api.DeliveryPlan.Do(ctx, caller, api.PlanIn{Nodes: nodes})
	if err != nil {
		return nil, fmt.Errorf("plan a push of %s: %w", abbreviate(nodes), err)
	}
	for _, p := range plan.Nodes {
		modules = append(modules, pendingModules(p)...)
	}
	return modules, nil
}
