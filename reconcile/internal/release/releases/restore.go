package releases

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

// Restore is the input of an [api.WorkflowRelease] that stops or starts a module for a restore or move.
type Restore struct {
	api.ReleaseWorkflow
	// Versions replaces, by node, the versions that are deployed. Nil keeps those.
	Versions map[string]parts.Version
	Run      api.ReleaseRun // that the release is a step of
}

// FinishRun records a run's result in its releases, which the history lists as one entry.
func FinishRun(ctx context.Context, tx pgx.Tx, ids []string, run api.ReleaseRun) error {
	if len(ids) == 0 {
		return nil
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	return store.Exec(ctx, tx, "store the result of the "+run.Kind+" of "+run.Module+" in its releases", `
UPDATE mesh.releases SET status = jsonb_set(status, '{run}', CASE WHEN module = $3 THEN $2::jsonb ELSE $2::jsonb - 'message' END)
WHERE id = ANY($1::text[]::bigint[])`, ids, run, run.Module)
}

// LastDeployed returns the versions that a module has on its nodes, or had before it left them, and the most common one.
func LastDeployed(ctx context.Context, q extension.Queryer, module string) (byNode map[string]parts.Version, common parts.Version, _ error) {
	all, err := deployedVersions(ctx, q, module)
	if err != nil {
		return nil, common, err
	}
	if len(all) == 0 {
		if all, err = lastVersions(ctx, q, module); err != nil {
			return nil, common, err
		}
	}
	return all, all.Pick(), nil
}
