package nodes

import (
	"context"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// reportOverdue is the time after which a node has certainly missed a report. Hosts report every 15 seconds.
	reportOverdue = 25 * time.Second
	// reconnectGrace is how long the remaining hosts get to reconnect after an outage of the control plane.
	reconnectGrace = 40 * time.Second
)

// Unreachable returns the sorted names of the nodes whose last report is older than [api.UnreachableAfter]. The
// fault may be the control plane's; see [Lost].
func Unreachable(ctx context.Context, q extension.Queryer) (names []string, err error) {
	err = q.QueryRow(ctx, `SELECT ARRAY(SELECT node FROM mesh.node_health WHERE heard < mesh.mesh_now() - $1::interval ORDER BY node)`,
		api.UnreachableAfter).Scan(&names)
	if err != nil {
		return nil, fmt.Errorf("list unreachable nodes: %w", err)
	}
	return names, nil
}

// Lost returns the unreachable nodes whose silence cannot be blamed on the broker or the controller. At least half
// of all nodes must be reporting steadily, and must have reported after the lost node was overdue.
func Lost(ctx context.Context, q extension.Queryer) (names []string, err error) {
	err = q.QueryRow(ctx, `
SELECT ARRAY(
  SELECT h.node FROM mesh.node_health h WHERE h.heard < mesh.mesh_now() - $1::interval AND (
    SELECT 2 * count(*) FILTER (WHERE other.heard > h.heard + $2::interval AND other.heard > mesh.mesh_now() - $2::interval
      AND (other.resumed_at IS NULL OR other.resumed_at < mesh.mesh_now() - $3::interval)) >= count(*)
    FROM mesh.node_health other)
  ORDER BY h.node)`, api.UnreachableAfter, reportOverdue, reconnectGrace).Scan(&names)
	if err != nil {
		return nil, fmt.Errorf("list lost nodes: %w", err)
	}
	return names, nil
}
