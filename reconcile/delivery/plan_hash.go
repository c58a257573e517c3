package delivery

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// hashPlan returns [api.PlanOut.Hash]. It leaves out messages, which can quote times.
func hashPlan(nodes []api.NodePlan) string {
	hash := sha256.New()
	for _, node := range nodes {
		fmt.Fprintln(hash, "node", node.Node, node.Hash, node.Suspended != "")
		for _, change := range node.Changes {
			fmt.Fprintln(hash, change.Action, change.Resource)
		}
		for _, blocked := range node.Blocked {
			fmt.Fprintln(hash, "held", blocked.Module)
		}
	}
	return fmt.Sprintf("%.16x", hash.Sum(nil))
}

// requireExactPlans locks the nodes' declarations, and returns an error unless each node can be sent its plan.
func (d *Delivery) requireExactPlans(ctx context.Context, c *extension.MethodContext, push api.PushIn) error {
	scope, err := d.readScope(ctx, c.Tx, selectionOf(c), slices.Collect(maps.Keys(push.Plans)), push.Retry)
	if err != nil {
		return err
	}
	for nodes := range slices.Chunk(slices.Sorted(maps.Keys(push.Plans)), batchSize) {
		in, err := readPushInputs(ctx, c.Tx, nodes, scope, true)
		if err != nil {
			return err
		}
		checked, err := in.checkPushes(nodes, push.Plans, push.Retry)
		if err != nil {
			return err
		}
		for _, p := range checked {
			if p.result.State != api.NodePushed {
				return &api.Error{Code: api.CodeBlocked, Message: "nothing was pushed: " + p.result.Node + ": " + p.result.Message, Remedy: "review mesh plan again"}
			}
		}
	}
	return nil
}
