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
	"github.com/mesh-control/mesh/reconcile/internal/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/secrets"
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
	planner := pushPlanner{q: c.Store, retry: in.Retry}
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
		out.Nodes = append(out.Nodes, *plan)
	}
	return out, secrets.WarnAboutOtherNodes(ctx, c.Store, out.Nodes)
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
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil { // releases take this lock too
		return out, err
	}
	var all []nodePush
	push := Push{By: c.Caller.Name, Retry: in.Retry}
	for _, node := range slices.Sorted(maps.Keys(in.Plans)) {
		p, err := preparePush(ctx, c.Tx, node, in.Plans[node], in.Retry)
		if err != nil {
			return out, err
		}
		if all = append(all, p); p.result.State == api.NodePushed {
			push.Targets = append(push.Targets, p.next)
		}
	}
	release, err := deferPush(ctx, c, push)
	if err != nil {
		return out, err
	}
	for _, p := range all {
		switch {
		case p.result.State != api.NodePushed:
		case release == 0:
			p.result, err = d.pushNow(ctx, c, p)
		default:
			p.result.Release = release
			p.result.Generation, err = reserveGeneration(ctx, c.Tx, p.result.Node, release)
		}
		if err != nil {
			return out, err
		}
		out.Nodes = append(out.Nodes, p.result)
	}
	return out, nil
}

// nodePush is a checked push to a locked node. It may be sent if its result's state is [api.NodePushed].
type nodePush struct {
	result api.NodePush
	last   Pushed
	next   splice.State
	retry  []string
}

// preparePush locks a node and checks that its composed declaration still has the given hash.
func preparePush(ctx context.Context, tx pgx.Tx, node, hash string, retry bool) (nodePush, error) {
	refuse := func(state, message string) (nodePush, error) {
		return nodePush{result: api.NodePush{Node: node, State: state, Message: message}}, nil
	}
	current, err := readComposedDeclaration(ctx, tx, node, true)
	switch {
	case err != nil:
		return nodePush{}, err
	case current == nil:
		return refuse(api.PushConflict, "there is no plan for this node")
	case current.declaration.Hash != hash:
		return refuse(api.PushConflict, "the node's desired state changed after the plan was shown")
	}
	p := nodePush{result: api.NodePush{Node: node, State: api.NodePushed, Blocked: current.blocked}, next: current.state()}
	if p.last, err = ReadPushed(ctx, tx, node); err != nil {
		return p, err
	}
	if p.last.Suspended != "" {
		return refuse(api.NodeSuspended, p.last.Suspended+"; mesh node resume "+node)
	}
	for _, blocked := range current.blocked {
		if p.next.Has(blocked.Module) && len(p.last.Assignments) > 0 { // it keeps running with its old settings
			p.next = p.next.WithAssignment(p.last.State, blocked.Module)
		}
	}
	allowed, held, err := HoldBackRejected(ctx, tx, p.last, p.next)
	if err != nil || !retry {
		p.next, p.result.Blocked = allowed, append(p.result.Blocked, held...)
		return p, err
	}
	for _, blocked := range held {
		p.retry = append(p.retry, blocked.Module)
	}
	return p, ForgetRejections(ctx, tx, p.retry...)
}

func (d *Delivery) pushNow(ctx context.Context, c *extension.MethodContext, p nodePush) (api.NodePush, error) {
	update := Update{By: c.Caller.Name, Retry: p.retry}
	// A push that failed may have used its reserved generation for a provider. Watching that one reports the failure.
	err := c.Tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.deferred_pushes WHERE node = $1 AND reserved = $2 AND sent = 0)`,
		p.result.Node, p.last.Generation).Scan(&update.renumber)
	if err != nil {
		return p.result, fmt.Errorf("look up failed pushes to node %s: %w", p.result.Node, err)
	}
	p.result.Generation, p.result.Again, err = d.sendState(ctx, c.Context, c.Tx, p.last, p.next, update)
	return p.result, err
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
	var assignments []api.Assignment // nil if the node was never composed
	if err := tx.QueryRow(ctx, `SELECT assignments FROM mesh.node_state WHERE node = $1`, signed.Node).Scan(&assignments); err != nil {
		return fmt.Errorf("read the assignments to store with the declaration for node %s: %w", signed.Node, err)
	}
	return record(ctx, tx, signed, assignments, pushedBy, 0)
}

// record is [Record] for a declaration that need not follow from the node's current assignments.
func record(ctx context.Context, tx pgx.Tx, signed schema.Declaration, assignments []api.Assignment, pushedBy string, release int64) error {
	body, err := schema.Canonical(signed)
	if err != nil {
		return fmt.Errorf("encode declaration for node %s: %w", signed.Node, err)
	}
	assignmentsHash, err := hashAssignments(signed.Modules, assignments)
	if err != nil {
		return fmt.Errorf("hash the assignments on node %s: %w", signed.Node, err)
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.declarations (node, epoch, generation, hash, body, pushed_by, assignments, wanted, release)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, nullif($9::bigint, 0))`,
		signed.Node, signed.Epoch, signed.Generation, signed.Hash, body, pushedBy, assignments, assignmentsHash, release)
	if err != nil {
		return fmt.Errorf("store signed declaration for node %s: %w", signed.Node, err)
	}
	_, err = tx.Exec(ctx, `
UPDATE mesh.node_state SET pushed = $2, pushed_hash = $3, pushed_at = mesh.mesh_now(), pushed_by = $4 WHERE node = $1`,
		signed.Node, signed.Generation, signed.Hash, pushedBy)
	if err != nil {
		return fmt.Errorf("update the last pushed generation of node %s: %w", signed.Node, err)
	}
	if err := inventory.RecordRoutes(ctx, tx, signed); err != nil {
		return err
	}
	return secrets.RecordPush(ctx, tx, signed)
}
