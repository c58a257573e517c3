package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// cordon has a node get no new module. Said again, the newest reason stands, if there is one.
func cordon(ctx context.Context, tx pgx.Tx, caller string, in api.NodeCordonIn) error {
	if err := RequireNode(ctx, tx, in.Node); err != nil {
		return err
	}
	if err := CheckReason(in.Reason); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.cordoned_nodes AS c (node, reason, cordoned_by) VALUES ($1, $2, $3)
ON CONFLICT (node) DO UPDATE SET reason = excluded.reason, cordoned_by = excluded.cordoned_by, cordoned_at = excluded.cordoned_at
WHERE excluded.reason <> ''`, in.Node, in.Reason, caller)
	if err != nil {
		return fmt.Errorf("cordon node %s: %w", in.Node, err)
	}
	return nil
}

// Cordoned are the nodes that take no new module, by name.
func Cordoned(ctx context.Context, q Queryer) ([]string, error) {
	rows, err := q.Query(ctx, `SELECT node FROM mesh.cordoned_nodes ORDER BY node`)
	if err != nil {
		return nil, fmt.Errorf("list cordoned nodes: %w", err)
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}

// refuseCordoned refuses a module that is new on a node that is cordoned.
func refuseCordoned(ctx context.Context, tx pgx.Tx, module, node string) error {
	var by, reason string
	var at time.Time
	err := tx.QueryRow(ctx, `
SELECT cordoned_by, cordoned_at, reason FROM mesh.cordoned_nodes WHERE node = $1
AND NOT EXISTS (SELECT FROM mesh.assignments WHERE node = $1 AND module = $2)`, node, module).Scan(&by, &at, &reason)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look whether node %s is cordoned: %w", node, err)
	}
	return &api.Error{
		Code: api.CodeConflict, Message: fmt.Sprintf("node %s takes no new module, as %s: it is %s", node, module, ByWhom("cordoned", by, at, reason)),
		Remedy: "mesh node uncordon " + node + ", or mesh assign " + module + " --node " + node + " --cordoned",
	}
}

// uncordon has a node take modules again, and puts back what a drain took off. What somebody has assigned
// to it meanwhile stays as it is.
func uncordon(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) (api.NodeUncordonOut, error) {
	out := api.NodeUncordonOut{Back: []string{}}
	if err := errors.Join(LockAssignments(ctx, tx), RequireNode(ctx, tx, node)); err != nil {
		return out, err
	}
	rows, err := tx.Query(ctx, `
SELECT module, node, settings, bindings, origin, coalesce(pinned, ''), coalesce(rolled_back, '') FROM mesh.drained_assignments d
WHERE node = $1 AND NOT EXISTS (SELECT FROM mesh.assignments a WHERE a.node = d.node AND a.module = d.module) ORDER BY module`, node)
	if err != nil {
		return out, fmt.Errorf("read what was taken off %s: %w", node, err)
	}
	back, err := pgx.CollectRows(rows, scanAssignment)
	if err != nil {
		return out, fmt.Errorf("read what was taken off %s: %w", node, err)
	}
	gone, err := tx.Exec(ctx, `DELETE FROM mesh.cordoned_nodes WHERE node = $1`, node)
	if err != nil {
		return out, fmt.Errorf("uncordon node %s: %w", node, err)
	}
	if gone.RowsAffected() == 0 {
		return out, &api.Error{Code: api.CodeConflict, Message: "node " + node + " is not cordoned", Remedy: "mesh node show " + node}
	}
	if len(back) == 0 {
		return out, placeAgain(ctx, c, tx)
	}
	for _, a := range back {
		out.Back = append(out.Back, a.Module)
	}
	out.Notes, err = ChangeAssignments(ctx, c, tx, back, nil)
	return out, err
}

// drain cordons a node and takes off it what can be, if that is what the caller was shown.
func drain(ctx context.Context, c *extension.Context, tx pgx.Tx, caller string, in api.NodeDrainIn) (api.DrainPlan, error) {
	if err := LockAssignments(ctx, tx); err != nil {
		return api.DrainPlan{}, err
	}
	plan, err := drainPlan(ctx, c, tx, in.Node, in.RelocateStateful)
	if err != nil {
		return plan, err
	}
	off := plan.Off()
	if wanted := slices.Sorted(slices.Values(in.Modules)); !slices.Equal(off, wanted) {
		return plan, &api.Error{
			Code: api.CodeConflict, Message: fmt.Sprintf("the modules of %s have changed since the plan: %v would be taken off, and not %v", in.Node, off, wanted),
			Remedy: "mesh node drain " + in.Node,
		}
	}
	if err := cordon(ctx, tx, caller, api.NodeCordonIn{Node: in.Node, Reason: in.Reason}); err != nil {
		return plan, err
	}
	if c.Capacity != nil {
		moved, err := c.Capacity.Leave(ctx, tx, in.Node, off)
		if err != nil {
			return plan, err
		}
		plan.Moved(moved)
	}
	left, err := AssignmentsOf(ctx, tx, in.Node) // what was brought along for those that moved is gone as well
	if err != nil {
		return plan, err
	}
	off = slices.DeleteFunc(off, func(module string) bool {
		return !slices.ContainsFunc(left, func(a api.Assignment) bool { return a.Module == module })
	})
	remove := make([]api.UnassignIn, 0, len(off))
	for _, module := range off {
		remove = append(remove, api.UnassignIn{Module: module, Node: in.Node})
	}
	// What was brought along comes back by itself with what needs it.
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.drained_assignments (node, module, settings, bindings, origin, pinned, rolled_back)
SELECT node, module, settings, bindings, origin, pinned, rolled_back FROM mesh.assignments
WHERE node = $1 AND module = ANY($2) AND (origin <> 'brought' OR pinned IS NOT NULL)
ON CONFLICT (node, module) DO UPDATE SET settings = excluded.settings, bindings = excluded.bindings,
  origin = excluded.origin, pinned = excluded.pinned, rolled_back = excluded.rolled_back`, in.Node, off)
	if err != nil {
		return plan, fmt.Errorf("remember what is taken off %s: %w", in.Node, err)
	}
	_, err = ChangeAssignments(ctx, c, tx, nil, remove)
	return plan, err
}
