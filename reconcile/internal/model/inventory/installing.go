package inventory

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const reasonInstalling = "it is being installed"

// CordonAtJoin has an invited node start cordoned, so that neither a pool nor the scheduler uses it before [UncordonInstalled].
func CordonAtJoin(ctx context.Context, tx pgx.Tx, node string) error {
	return store.Exec(ctx, tx, "update the invitation of node "+node, `UPDATE mesh.invitations SET installing = true WHERE node = $1`, node)
}

func cordonIfInstalling(ctx context.Context, tx pgx.Tx, node string) error {
	return store.Exec(ctx, tx, "cordon the new node "+node, `
WITH invited AS (UPDATE mesh.invitations SET installing = false WHERE node = $1 AND installing RETURNING node, invited_by)
INSERT INTO mesh.cordoned_nodes (node, reason, cordoned_by) SELECT node, $2, invited_by FROM invited ON CONFLICT DO NOTHING`, node, reasonInstalling)
}

// UncordonInstalled undoes [CordonAtJoin], unless an operator has since cordoned the node for another reason.
func UncordonInstalled(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	cordoned, err := store.Value[bool](ctx, tx, "check whether node "+node+" is cordoned",
		`SELECT EXISTS (SELECT FROM mesh.cordoned_nodes WHERE node = $1 AND reason = $2)`, node, reasonInstalling)
	if err != nil {
		return err
	}
	if cordoned {
		_, err = uncordonNode(ctx, c, tx, node)
	}
	return err
}
