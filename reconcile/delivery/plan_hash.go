package delivery

import (
	"context"
	"crypto/sha256"
	"fmt"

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
	reviewed, err := d.reviewPlans(ctx, c.Tx, selectionOf(c), push.Plans, push.Retry, true)
	if err != nil {
		return err
	}
	for _, r := range reviewed {
		if r.Result.State != api.NodePushed {
			return &api.Error{Code: api.CodeBlocked, Message: "nothing was pushed: " + r.Result.Node + ": " + r.Result.Message, Remedy: "review mesh plan again"}
		}
	}
	return nil
}
