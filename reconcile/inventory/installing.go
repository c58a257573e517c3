package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

const reasonInstalling = "it is being installed"

// CordonAtJoin has an invited node start cordoned, so that neither a pool nor the scheduler uses it before [UncordonInstalled].
func CordonAtJoin(ctx context.Context, tx pgx.Tx, node string) error {
	if _, err := tx.Exec(ctx, `UPDATE mesh.invitations SET installing = true WHERE node = $1`, node); err != nil {
		return fmt.Errorf("update the invitation of node %s: %w", node, err)
	}
	return nil
}

func cordonIfInstalling(ctx context.Context, tx pgx.Tx, node string) error {
	_, err := tx.Exec(ctx, `
WITH invited AS (UPDATE mesh.invitations SET installing = false WHERE node = $1 AND installing RETURNING node, invited_by)
INSERT INTO mesh.cordoned_nodes (node, reason, cordoned_by) SELECT node, $2, invited_by FROM invited ON CONFLICT DO NOTHING`, node, reasonInstalling)
	if err != nil {
		return fmt.Errorf("cordon the new node %s: %w", node, err)
	}
	return nil
}

// UncordonInstalled undoes [CordonAtJoin], unless an operator has since cordoned the node for another reason.
func UncordonInstalled(ctx context.Context, c *extension.Context, tx pgx.Tx, node string) error {
	var cordoned bool
	err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.cordoned_nodes WHERE node = $1 AND reason = $2)`, node, reasonInstalling).Scan(&cordoned)
	if err != nil {
		return fmt.Errorf("check whether node %s is cordoned: %w", node, err)
	}
	if cordoned {
		_, err = uncordonNode(ctx, c, tx, node)
	}
	return err
}
