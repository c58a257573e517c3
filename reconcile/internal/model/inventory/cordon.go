package inventory

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
)

// Cordon blocks new assignments to a node. If the node is already cordoned, a non-empty reason replaces
// the old one.
func Cordon(ctx context.Context, tx pgx.Tx, caller string, in api.NodeCordonIn) error {
	if err := RequireNode(ctx, tx, in.Node); err != nil {
		return err
	}
	if err := CheckReason(in.Reason); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "cordon node "+in.Node, `
INSERT INTO mesh.cordoned_nodes AS c (node, reason, cordoned_by) VALUES ($1, $2, $3)
ON CONFLICT (node) DO UPDATE SET reason = excluded.reason, cordoned_by = excluded.cordoned_by, cordoned_at = excluded.cordoned_at
WHERE excluded.reason <> ''`, in.Node, in.Reason, caller)
}

// Cordoned returns the sorted names of the cordoned nodes.
func Cordoned(ctx context.Context, q Queryer) ([]string, error) {
	return store.Rows(ctx, q, pgx.RowTo[string], "list cordoned nodes", `SELECT node FROM mesh.cordoned_nodes ORDER BY node`)
}

// checkNotCordoned returns an error if the node is cordoned and does not already have the module.
func checkNotCordoned(ctx context.Context, tx pgx.Tx, module, node string) error {
	var by, reason string
	var at time.Time
	err := tx.QueryRow(ctx, `
SELECT cordoned_by, cordoned_at, reason FROM mesh.cordoned_nodes WHERE node = $1
AND NOT EXISTS (SELECT FROM mesh.assignments WHERE node = $1 AND module = $2)`, node, module).Scan(&by, &at, &reason)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check whether node %s is cordoned: %w", node, err)
	}
	return &api.Error{
		Code: api.CodeConflict, Message: fmt.Sprintf("node %s cannot accept new module %s: it is %s", node, module, FormatRestriction("cordoned", by, at, reason)),
		Remedy: "mesh node uncordon " + node + ", or mesh assign " + module + " --node " + node + " --cordoned",
	}
}

// pendingPlacer is implemented by the built-in scheduler.
type pendingPlacer interface {
	PlacePending(ctx context.Context, tx pgx.Tx, node string) (modules []string, _ error)
}

// uncordonNode allows new assignments again. The modules that a drain removed return first, and replicas that were waiting for a
// node get the remaining capacity.
func uncordonNode(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) (api.NodeUncordonOut, error) {
	out, err := restoreDrained(ctx, c, tx, node)
	if err != nil {
		return api.NodeUncordonOut{}, err
	}
	if placer, ok := c.Capacity.(pendingPlacer); ok {
		if out.Placed, err = placer.PlacePending(ctx, tx, node); err != nil {
			return api.NodeUncordonOut{}, err
		}
	}
	return out, enqueuePlacement(ctx, c, tx)
}

// restoreDrained removes a node's cordon, and restores the assignments that a drain removed. Modules that were reassigned in the
// meantime are left unchanged.
func restoreDrained(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) (api.NodeUncordonOut, error) {
	out := api.NodeUncordonOut{Back: []string{}}
	if err := errors.Join(LockAssignments(ctx, tx), RequireNode(ctx, tx, node)); err != nil {
		return out, err
	}
	drained, err := store.Rows(ctx, tx, scanAssignment, "list assignments that a drain removed from node "+node, `
SELECT module, node, settings, bindings, origin, coalesce(pinned, ''), coalesce(rolled_back, ''), pool FROM mesh.drained_assignments d
WHERE node = $1 AND NOT EXISTS (SELECT FROM mesh.assignments a WHERE a.node = d.node AND a.module = d.module) ORDER BY module`, node)
	if err != nil {
		return out, err
	}
	deleted, err := tx.Exec(ctx, `DELETE FROM mesh.cordoned_nodes WHERE node = $1`, node)
	if err != nil {
		return out, fmt.Errorf("uncordon node %s: %w", node, err)
	}
	if deleted.RowsAffected() == 0 {
		return out, &api.Error{Code: api.CodeConflict, Message: "node " + node + " is not cordoned", Remedy: "mesh node show " + node}
	}
	if len(drained) == 0 {
		return out, nil
	}
	for _, a := range drained {
		out.Back = append(out.Back, a.Module)
	}
	if out.Notes, err = storeAssignmentChanges(ctx, c, tx, drained, nil); err != nil {
		return out, err
	}
	unmet, err := allocateDevicesForAssignments(ctx, c, tx, drained)
	if err != nil {
		return api.NodeUncordonOut{}, err
	}
	for _, blocked := range unmet { // warn instead of failing, so that the other modules are still reassigned to the node
		out.Notes = append(out.Notes, blocked.Module+" is held back: "+blocked.Message)
	}
	return out, nil
}

// drainNode cordons a node and unassigns the modules that can be removed. It fails if that set of modules
// differs from in.Modules, the list that the operator confirmed.
func drainNode(ctx context.Context, c *extension.Context, tx pgx.Tx, caller string, in api.NodeDrainIn) (api.DrainPlan, error) {
	if err := LockAssignments(ctx, tx); err != nil {
		return api.DrainPlan{}, err
	}
	plan, err := planDrain(ctx, c, tx, in.Node, in.RelocateStateful)
	if err != nil {
		return plan, err
	}
	removable := plan.Off()
	if wanted := slices.Sorted(slices.Values(in.Modules)); !slices.Equal(removable, wanted) {
		return plan, &api.Error{
			Code:    api.CodeConflict,
			Message: fmt.Sprintf("the modules of %s have changed since the plan: the drain would remove %v instead of %v", in.Node, removable, wanted),
			Remedy:  "mesh node drain " + in.Node,
		}
	}
	if err := moduledata.CheckNotHeld(ctx, tx, removable...); err != nil {
		return plan, err
	}
	if err := Cordon(ctx, tx, caller, api.NodeCordonIn{Node: in.Node, Reason: in.Reason}); err != nil {
		return plan, err
	}
	if c.Capacity != nil {
		moved, err := c.Capacity.Leave(ctx, tx, in.Node, removable)
		if err != nil {
			return plan, err
		}
		plan.Moved(moved)
	}
	remaining, err := AssignmentsOf(ctx, tx, in.Node) // read again: moving modules to other nodes also unassigned their dependencies
	if err != nil {
		return plan, err
	}
	removable = slices.DeleteFunc(removable, func(module string) bool {
		return !slices.ContainsFunc(remaining, func(a api.Assignment) bool { return a.Module == module })
	})
	remove := make([]api.UnassignIn, 0, len(removable))
	for _, module := range removable {
		removal := api.UnassignIn{Module: module, Node: in.Node}
		if err := recordLastHome(ctx, tx, removal); err != nil {
			return plan, err
		}
		remove = append(remove, removal)
	}
	// Save the drained assignments so that uncordoning can restore them. Skip unpinned dependencies (origin
	// 'brought'), because Mesh adds those again automatically.
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.drained_assignments (node, module, settings, bindings, origin, pinned, rolled_back, pool)
SELECT node, module, settings, bindings, origin, pinned, rolled_back, pool FROM mesh.assignments
WHERE node = $1 AND module = ANY($2) AND (origin <> 'brought' OR pinned IS NOT NULL)
ON CONFLICT (node, module) DO UPDATE SET settings = excluded.settings, bindings = excluded.bindings,
  origin = excluded.origin, pinned = excluded.pinned, rolled_back = excluded.rolled_back, pool = excluded.pool`, in.Node, removable)
	if err != nil {
		return plan, fmt.Errorf("save the assignments on node %s before draining it: %w", in.Node, err)
	}
	_, err = ChangeAssignments(ctx, c, tx, nil, remove)
	return plan, err
}

// ForgetDrained deletes a module's drained assignments, so that uncordoning their nodes does not bring it back.
func ForgetDrained(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the drained assignments of "+module, `DELETE FROM mesh.drained_assignments WHERE module = $1`, module)
}
