package nodehealth

import (
	"context"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// reportInterval is how often hosts report by default.
	reportInterval = 15 * time.Second
	// reportOverdue is the time after which a node has certainly missed a report.
	reportOverdue = 25 * time.Second
	// reconnectGrace is how long the remaining hosts get to reconnect after an outage of the control plane.
	reconnectGrace = 40 * time.Second
)

// Unreachable returns the sorted names of the nodes whose last report is older than [api.UnreachableAfter]. The
// fault may be the control plane's; see [Lost].
func Unreachable(ctx context.Context, q extension.Queryer) (names []string, err error) {
	return silentFor(ctx, q, api.UnreachableAfter)
}

// Late is like [Unreachable], but includes the nodes that may have failed at the same moment as those, with a more
// recent last report.
func Late(ctx context.Context, q extension.Queryer) (names []string, err error) {
	return silentFor(ctx, q, api.UnreachableAfter-reportInterval)
}

func silentFor(ctx context.Context, q extension.Queryer, duration time.Duration) (names []string, err error) {
	err = q.QueryRow(ctx, `SELECT ARRAY(SELECT node FROM mesh.node_health WHERE heard < mesh.mesh_now() - $1::interval ORDER BY node)`,
		duration).Scan(&names)
	if err != nil {
		return nil, fmt.Errorf("list unreachable nodes: %w", err)
	}
	return names, nil
}

// Lost returns the unreachable nodes whose silence cannot be blamed on the broker or the controller. At least half
// of all nodes must be reporting steadily, and must have reported after the lost node was overdue. Nodes that must rejoin
// because the mesh has new keys do not count: they cannot report, but their modules still run.
func Lost(ctx context.Context, q extension.Queryer) (names []string, err error) {
	err = q.QueryRow(ctx, `
WITH health AS (SELECT * FROM mesh.node_health WHERE node NOT IN (SELECT name FROM mesh.nodes WHERE awaits_rejoin))
SELECT ARRAY(
  SELECT node FROM health WHERE heard < mesh.mesh_now() - $1::interval AND heard + $2::interval < (
    SELECT heard FROM health
    WHERE heard > mesh.mesh_now() - $2::interval AND (resumed_at IS NULL OR resumed_at < mesh.mesh_now() - $3::interval)
    ORDER BY heard DESC LIMIT 1 OFFSET (SELECT (count(*) - 1) / 2 FROM health))
  ORDER BY node)`, api.UnreachableAfter, reportOverdue, reconnectGrace).Scan(&names)
	if err != nil {
		return nil, fmt.Errorf("list lost nodes: %w", err)
	}
	return names, nil
}
