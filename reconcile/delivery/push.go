package delivery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// composeTimeout limits how long [Delivery.Await] waits for declarations to be recomputed.
const composeTimeout = 10 * time.Second

// planPush returns the changes that a push would make. It first waits until the nodes' declarations reflect
// any recent configuration changes.
func (d *Delivery) planPush(ctx context.Context, c *extension.Context, in api.PlanIn) (api.PlanOut, error) {
	out := api.PlanOut{Nodes: []api.NodePlan{}}
	if in.Behind == (len(in.Nodes) > 0) {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "either name nodes or select all out-of-date nodes", Remedy: "mesh plan, or mesh plan NODE"}
	}
	known, err := inventory.NodeNames(ctx, c.Store)
	if err != nil {
		return out, err
	}
	names := slices.Clone(in.Nodes)
	if in.Behind {
		names = known
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return out, api.NoNode(name)
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if err := d.Await(ctx, c, names); err != nil {
		return out, err
	}
	all, err := readNodeStatuses(ctx, c.Store, names)
	if err != nil {
		return out, err
	}
	planner := pushPlanner{q: c.Store}
	for _, f := range all {
		if in.Behind && len(f.behindReasons()) == 0 && len(f.Blocked) == 0 {
			continue
		}
		plan, err := planner.planNode(ctx, f)
		if err != nil {
			return out, err
		}
		if plan == nil || in.Behind && len(f.behindReasons()) == 0 && len(plan.Blocked) == 0 {
			continue
		}
		plan.Behind, plan.Suspended = len(f.behindReasons()) > 0, f.suspended
		out.Nodes = append(out.Nodes, *plan)
	}
	return out, nil
}

// Await waits until the named nodes' declarations have been recomputed, so that callers see their own recent
// changes. A nil list means all nodes. After 10 seconds, Await stops waiting and returns nil.
func (d *Delivery) Await(ctx context.Context, c *extension.Context, names []string) error {
	deadline := time.Now().Add(composeTimeout)
	for {
		busy, err := hasPendingComposition(ctx, c.Store, names)
		if err != nil || !busy || time.Now().After(deadline) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// pushPlans pushes to the nodes in in.Plans. It skips any node whose declaration has changed since its plan
// was computed, and continues with the others.
func (d *Delivery) pushPlans(ctx context.Context, c *extension.MethodContext, in api.PushIn) (api.PushOut, error) {
	out := api.PushOut{Nodes: []api.NodePush{}}
	if len(in.Plans) == 0 {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "no plan was given", Remedy: "mesh push --behind, or mesh push NODE"}
	}
	for _, node := range slices.Sorted(maps.Keys(in.Plans)) {
		pushed, err := d.pushNode(ctx, c, node, in.Plans[node])
		if err != nil {
			return out, err
		}
		out.Nodes = append(out.Nodes, pushed)
	}
	return out, nil
}

// pushNode pushes the node's composed declaration if it still has the given hash.
func (d *Delivery) pushNode(ctx context.Context, c *extension.MethodContext, node, hash string) (api.NodePush, error) {
	current, err := readComposedDeclaration(ctx, c.Tx, node, true)
	if err != nil {
		return api.NodePush{}, err
	}
	if current == nil {
		return api.NodePush{Node: node, State: api.PushConflict, Message: "there is no plan for this node"}, nil
	}
	result := api.NodePush{Node: node, Generation: current.pushed, State: api.NodePushed, Blocked: current.blocked}
	if current.declaration.Hash != hash {
		result.Generation = 0 // nothing was pushed; a non-zero generation would make the client report the previous push's result
		result.State, result.Message = api.PushConflict, "the node's desired state changed after the plan was shown"
		return result, nil
	}
	suspension, err := describeSuspension(ctx, c.Tx, node)
	if err != nil {
		return result, err
	}
	if suspension != "" {
		return api.NodePush{Node: node, State: api.NodeSuspended, Message: suspension + "; mesh node resume " + node}, nil
	}
	seen, failed, err := readNodeApplyProgress(ctx, c.Tx, node, current.pushed, current.pushedHash)
	if err != nil {
		return result, err
	}
	result.Again = current.pushed > 0 && current.pushedHash == hash && !failed && seen <= current.pushed
	if !result.Again {
		signed, err := Sign(d.config.Key, d.config.Epoch, current.declaration, max(current.pushed, seen)+1)
		if err != nil {
			return result, err
		}
		if err := Record(ctx, c.Tx, signed, c.Caller.Name); err != nil {
			return result, err
		}
		result.Generation = signed.Generation
		err = c.Events.Publish(ctx, c.Tx, extension.Event{Type: "node.pushed", Subject: extension.Resource{Type: "node", ID: node}, Data: map[string]any{
			"generation": signed.Generation, "hash": signed.Hash, "by": c.Caller.Name,
		}})
		if err != nil {
			return result, err
		}
	}
	return result, c.Work.Enqueue(ctx, c.Tx, workDeliver, node, time.Time{})
}

// readNodeApplyProgress reads two values from a node's last report.
//
// lastSeenGeneration is the newest generation that the host has received; the next push must use a higher
// one. It can be ahead of the controller's count if the node was removed and joined again.
//
// applyFailed is true if the host failed to apply the given generation. To make it retry, the same
// declaration must be pushed as a new generation.
func readNodeApplyProgress(
	ctx context.Context, q inventory.Queryer, node string, generation int64, hash string,
) (lastSeenGeneration int64, applyFailed bool, err error) {
	err = q.QueryRow(ctx, `
SELECT coalesce(max(seen), 0), coalesce(bool_or(
  seen = $2 AND outcome IN ('failed', 'rolled-back') OR (body->>'refused')::bigint = $2
  OR applied = $2 AND applied_hash NOT IN ('', $3)), false)
FROM mesh.reports WHERE node = $1`, node, generation, hash).Scan(&lastSeenGeneration, &applyFailed)
	if err != nil {
		return 0, false, fmt.Errorf("read the last report from node %s: %w", node, err)
	}
	return lastSeenGeneration, applyFailed, nil
}

// Sign sets the declaration's epoch and generation and signs it, so that a host accepts it.
func Sign(key []byte, epoch int64, declaration schema.Declaration, generation int64) (schema.Declaration, error) {
	declaration.Epoch, declaration.Generation = epoch, generation
	if err := pki.SignDeclaration(key, &declaration); err != nil {
		return declaration, fmt.Errorf("sign declaration for node %s: %w", declaration.Node, err)
	}
	return declaration, nil
}

// Record stores a signed declaration and marks it as the node's latest push.
func Record(ctx context.Context, tx pgx.Tx, signed schema.Declaration, pushedBy string) error {
	body, err := schema.Canonical(signed)
	if err != nil {
		return fmt.Errorf("encode declaration for node %s: %w", signed.Node, err)
	}
	var assignments []api.Assignment // nil if the node was never composed
	if err := tx.QueryRow(ctx, `SELECT assignments FROM mesh.node_state WHERE node = $1`, signed.Node).Scan(&assignments); err != nil {
		return fmt.Errorf("read the assignments to store with the declaration for node %s: %w", signed.Node, err)
	}
	assignmentsHash, err := hashAssignments(signed.Modules, assignments)
	if err != nil {
		return fmt.Errorf("hash the assignments on node %s: %w", signed.Node, err)
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by, assignments, wanted) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)`,
		signed.Node, signed.Epoch, signed.Generation, signed.Hash, body, pushedBy, assignments, assignmentsHash)
	if err != nil {
		return fmt.Errorf("store signed declaration for node %s: %w", signed.Node, err)
	}
	_, err = tx.Exec(ctx, `
UPDATE mesh.node_state SET pushed = $2, pushed_hash = $3, pushed_at = mesh.mesh_now(), pushed_by = $4 WHERE node = $1`,
		signed.Node, signed.Generation, signed.Hash, pushedBy)
	if err != nil {
		return fmt.Errorf("update the last pushed generation of node %s: %w", signed.Node, err)
	}
	return nil
}
