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

// settle is how long a plan waits for nodes that are about to be composed anew.
const settle = 10 * time.Second

// plan says what a push would change. It waits for what was changed just before to be
// composed.
func (d *Delivery) plan(ctx context.Context, c *extension.Context, in api.PlanIn) (api.PlanOut, error) {
	out := api.PlanOut{Nodes: []api.NodePlan{}}
	if in.Behind == (len(in.Nodes) > 0) {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "say which nodes, or those that are behind", Remedy: "mesh plan, or mesh plan NODE"}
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
	all, err := readFacts(ctx, c.Store, names)
	if err != nil {
		return out, err
	}
	planner := planner{q: c.Store}
	for _, f := range all {
		if in.Behind && len(f.behind()) == 0 && len(f.Blocked) == 0 {
			continue
		}
		plan, err := planner.plan(ctx, f)
		if err != nil {
			return out, err
		}
		if plan == nil || in.Behind && len(f.behind()) == 0 && len(plan.Blocked) == 0 {
			continue
		}
		plan.Behind, plan.Suspended = len(f.behind()) > 0, f.suspended
		out.Nodes = append(out.Nodes, *plan)
	}
	return out, nil
}

// Await returns when none of the nodes, nil for all, is about to be composed anew, or after a
// while: so that what a caller is told follows from what it did just before.
func (d *Delivery) Await(ctx context.Context, c *extension.Context, names []string) error {
	deadline := time.Now().Add(settle)
	for {
		busy, err := refreshing(ctx, c.Store, names)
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

// push sends each node the plan that was shown, if it still holds. One node's conflict
// leaves the others to go out.
func (d *Delivery) push(ctx context.Context, c *extension.MethodContext, in api.PushIn) (api.PushOut, error) {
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

// pushNode pushes what a node should be if that is still what has the hash given.
func (d *Delivery) pushNode(ctx context.Context, c *extension.MethodContext, node, hash string) (api.NodePush, error) {
	now, err := readComposed(ctx, c.Tx, node, true)
	if err != nil {
		return api.NodePush{}, err
	}
	if now == nil {
		return api.NodePush{Node: node, State: api.PushConflict, Message: "there is no plan for this node"}, nil
	}
	result := api.NodePush{Node: node, Generation: now.pushed, State: api.NodePushed, Blocked: now.blocked}
	if now.declaration.Hash != hash {
		result.Generation = 0 // clients wait for the generation given, and would report the previous push's result
		result.State, result.Message = api.PushConflict, "what the node should be changed after the plan was shown"
		return result, nil
	}
	why, err := suspended(ctx, c.Tx, node)
	if err != nil {
		return result, err
	}
	if why != "" {
		return api.NodePush{Node: node, State: api.NodeSuspended, Message: why + "; mesh node resume " + node}, nil
	}
	seen, failed, err := reported(ctx, c.Tx, node, now.pushed, now.pushedHash)
	if err != nil {
		return result, err
	}
	result.Again = now.pushed > 0 && now.pushedHash == hash && !failed && seen <= now.pushed
	if !result.Again {
		signed, err := Sign(d.config.Key, d.config.Epoch, now.declaration, max(now.pushed, seen)+1)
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

// reported says which generation the node has seen, and whether it tried the one given and did
// not settle on it, so that pushing it again means trying again. A machine that was forgotten
// and joined again has seen more than was ever pushed to the node it is now, and obeys only
// what comes after.
func reported(ctx context.Context, q inventory.Queryer, node string, generation int64, hash string) (seen int64, failed bool, err error) {
	err = q.QueryRow(ctx, `
SELECT coalesce(max(seen), 0), coalesce(bool_or(
  seen = $2 AND outcome IN ('failed', 'rolled-back') OR (body->>'refused')::bigint = $2
  OR applied = $2 AND applied_hash NOT IN ('', $3)), false)
FROM mesh.reports WHERE node = $1`, node, generation, hash).Scan(&seen, &failed)
	if err != nil {
		return 0, false, fmt.Errorf("read report of %s: %w", node, err)
	}
	return seen, failed, nil
}

// Sign makes a composed declaration one that a host obeys.
func Sign(key []byte, epoch int64, declaration schema.Declaration, generation int64) (schema.Declaration, error) {
	declaration.Epoch, declaration.Generation = epoch, generation
	if err := pki.SignDeclaration(key, &declaration); err != nil {
		return declaration, fmt.Errorf("sign declaration of %s: %w", declaration.Node, err)
	}
	return declaration, nil
}

// Record stores a signed declaration as the one the node was last told.
func Record(ctx context.Context, tx pgx.Tx, signed schema.Declaration, by string) error {
	body, err := schema.Canonical(signed)
	if err != nil {
		return fmt.Errorf("record declaration of %s: %w", signed.Node, err)
	}
	var assignments []api.Assignment // nil where it was never composed
	if err := tx.QueryRow(ctx, `SELECT assignments FROM mesh.node_state WHERE node = $1`, signed.Node).Scan(&assignments); err != nil {
		return fmt.Errorf("record declaration of %s: %w", signed.Node, err)
	}
	wants, err := wanted(signed.Modules, assignments)
	if err != nil {
		return fmt.Errorf("record declaration of %s: %w", signed.Node, err)
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by, assignments, wanted) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)`,
		signed.Node, signed.Epoch, signed.Generation, signed.Hash, body, by, assignments, wants)
	if err != nil {
		return fmt.Errorf("record declaration of %s: %w", signed.Node, err)
	}
	_, err = tx.Exec(ctx, `
UPDATE mesh.node_state SET pushed = $2, pushed_hash = $3, pushed_at = mesh.mesh_now(), pushed_by = $4 WHERE node = $1`,
		signed.Node, signed.Generation, signed.Hash, by)
	if err != nil {
		return fmt.Errorf("record declaration of %s: %w", signed.Node, err)
	}
	return nil
}
