package inventory

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Get returns the node's last report, or nil if it has never reported. It implements [extension.Inventory].
func (i *Inventory) Get(ctx context.Context, node string) (*schema.Report, error) {
	var report schema.Report
	err := i.host.Store.QueryRow(ctx, `SELECT body FROM mesh.reports WHERE node = $1`, node).Scan(&report)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the last report from node %s: %w", node, err)
	}
	return &report, nil
}

// CurrentReport returns a node's last report, or nil if the node is silent.
func CurrentReport(ctx context.Context, q Queryer, node string) (report *schema.Report, _ error) {
	return store.Value[*schema.Report](ctx, q, "read the last report from node "+node, `
SELECT (SELECT body FROM mesh.reports WHERE node = $1 AND received_at > mesh.mesh_now() - $2::interval)`, node, api.SilentAfter)
}

// IssueJoinToken creates a single-use token with which a machine can join the mesh. It implements
// [extension.PKI].
func (i *Inventory) IssueJoinToken(ctx context.Context, tx pgx.Tx, in api.NodeInviteIn, invitedBy string) (api.NodeInviteOut, error) {
	return i.inviteNode(ctx, tx, invitedBy, in)
}

// listNodeLabels exposes each node's labels to IAM, so that grants can be scoped by label.
func listNodeLabels(ctx context.Context, _ *extension.Context, tx pgx.Tx) ([]extension.Projected, error) {
	nodes, err := Nodes(ctx, tx)
	if err != nil {
		return nil, err
	}
	all := make([]extension.Projected, len(nodes))
	for i, node := range nodes {
		all[i] = extension.Projected{Type: "node", ID: node.Name, Labels: node.Labels}
	}
	return all, nil
}
