package delivery

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// setNodeSuspended suspends or resumes pushes to a node, according to in.Suspended. Suspending an already
// suspended node replaces the stored reason.
func setNodeSuspended(ctx context.Context, tx pgx.Tx, caller string, in api.NodeSuspendIn) error {
	if err := inventory.RequireNode(ctx, tx, in.Node); err != nil {
		return err
	}
	if !in.Suspended {
		tag, err := tx.Exec(ctx, `DELETE FROM mesh.suspended_nodes WHERE node = $1`, in.Node)
		if err != nil {
			return fmt.Errorf("resume pushes to node %s: %w", in.Node, err)
		}
		if tag.RowsAffected() == 0 {
			return &api.Error{Code: api.CodeConflict, Message: "node " + in.Node + " is not suspended", Remedy: "mesh node show " + in.Node}
		}
		return nil
	}
	if err := inventory.CheckReason(in.Reason); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "suspend pushes to node "+in.Node, `
INSERT INTO mesh.suspended_nodes (node, reason, suspended_by) VALUES ($1, $2, $3)
ON CONFLICT (node) DO UPDATE SET reason = excluded.reason, suspended_by = excluded.suspended_by, suspended_at = excluded.suspended_at`,
		in.Node, in.Reason, caller)
}
