package jobs

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// ActiveModules returns, by node, the modules that have an unfinished run there.
func ActiveModules(ctx context.Context, q extension.Queryer) (byNode map[string][]string, err error) {
	return store.Value[map[string][]string](ctx, q, "list the unfinished job runs", `
SELECT coalesce(jsonb_object_agg(node, modules), '{}')
FROM (SELECT node, array_agg(DISTINCT module) AS modules FROM mesh.job_runs WHERE ended_at IS NULL GROUP BY node) AS active`)
}

// Active returns the node of each of the modules' jobs that has an unfinished run, keyed by the job's ID.
func Active(ctx context.Context, q extension.Queryer, modules []string) (byJob map[string]string, err error) {
	return store.Value[map[string]string](ctx, q, "list the unfinished job runs", `
SELECT coalesce(jsonb_object_agg(module || '/' || job, node), '{}') FROM mesh.job_runs WHERE ended_at IS NULL AND module = ANY($1)`,
		modules)
}
