package rollout

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
)

// CheckNothingPending returns an error if a push of the node would be refused, or would deploy anything.
func CheckNothingPending(ctx context.Context, caller api.Caller, node string) error {
	plan, err := api.DeliveryPlan.Do(ctx, caller, api.PlanIn{Nodes: []string{node}})
	if err != nil {
		return fmt.Errorf("plan a push of node %s: %w", node, err)
	}
	for _, p := range plan.Nodes {
		if p.Suspended != "" {
			return fmt.Errorf("node %s is %s; run mesh node resume %[1]s", node, p.Suspended)
		}
		if pending := append(pendingModules(p), p.RolledBack...); len(pending) > 0 {
			return fmt.Errorf("it would also push the pending changes to %s; review them with mesh plan %s, and push or undo them first", abbreviate(pending), node)
		}
	}
	return nil
}
