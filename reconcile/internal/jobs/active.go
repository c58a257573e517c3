package jobs

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// ActiveModules returns, by node, the modules that have an unfinished run there.
func ActiveModules(ctx context.Context, q extension.Queryer) (byNode map[string][]string, err error) {
	err = q.QueryRow(ctx, `
SELECT coalesce(jsonb_object_agg(node, modules), '{}')
FROM (SELECT node, array_agg(DISTINCT module) AS modules FROM mesh.job_runs WHERE ended_at IS NULL GROUP BY node) AS active`).Scan(&byNode)
	if err != nil {
		return nil, fmt.Errorf("list the unfinished job runs: %w", err)
	}
	return byNode, nil
}
