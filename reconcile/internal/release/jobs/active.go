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

// Active returns the node of each of the modules' jobs that has an unfinished run, keyed by the job's ID.
func Active(ctx context.Context, q extension.Queryer, modules []string) (byJob map[string]string, err error) {
	err = q.QueryRow(ctx, `
SELECT coalesce(jsonb_object_agg(module || '/' || job, node), '{}') FROM mesh.job_runs WHERE ended_at IS NULL AND module = ANY($1)`,
		modules).Scan(&byJob)
	if err != nil {
		return nil, fmt.Errorf("list the unfinished job runs: %w", err)
	}
	return byJob, nil
}
