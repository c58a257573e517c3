package operations

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/moduledata"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// baseline is the state of a module when a deploy was requested, by which the deploy recognises later requests.
type baseline struct {
	Release  int64 `json:"release"` // the ID of its last release
	Assigned bool  `json:"assigned"`
}

// admitDeploy refuses a deploy during a removal, and one of a deleted tenant's module. It locks the assignments.
func admitDeploy(ctx context.Context, tx pgx.Tx, module string, namesTenant bool) (before baseline, _ error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return before, err
	}
	if err := checkTenantNotLeaving(ctx, tx, module); err != nil {
		return before, err
	}
	if !namesTenant {
		if err := checkNotLeftByTenant(ctx, tx, module); err != nil {
			return before, err
		}
	}
	removals, err := moduledata.Removals(ctx, tx)
	if err != nil {
		return before, err
	}
	if hold, held := removals[module]; held {
		return before, hold.Refusal(module)
	}
	err = tx.QueryRow(ctx, `
SELECT coalesce(max(id), 0), EXISTS (SELECT FROM mesh.assignments WHERE module = $1) FROM mesh.releases WHERE module = $1`, module).
		Scan(&before.Release, &before.Assigned)
	if err != nil {
		return before, fmt.Errorf("read the last release of %s: %w", module, err)
	}
	return before, nil
}

// checkNotOverruled fails if the deploy would undo a later request. It reads the effects of those requests, so that it also
// covers the ones that are not operations.
func (d *deploy) checkNotOverruled(ctx context.Context, q extension.Queryer, op *operation) error {
	if err := d.checkNoLaterVersion(ctx, q, op); err != nil {
		return err
	}
	assignments, err := inventory.AssignmentsTo(ctx, q, op.Module)
	if err != nil {
		return err
	}
	if d.Before.Assigned && len(assignments) == 0 {
		return &api.Error{Code: api.CodeConflict, Reason: api.ReasonOverruled, Message: op.Name() + " was overruled: the module was taken off its nodes meanwhile"}
	}
	return nil
}

// laterVersionSQL finds a rollback of module $1 after release $2, a rollback of a node that changed the module after the time $3,
// a deploy after operation $4 that has built and released another manifest than $5, or any later release of a newer manifest.
const laterVersionSQL = `
SELECT 'the rollback (v' || coalesce(status->>'version', '?') || ')', status->>'by' FROM mesh.releases
WHERE module = $1 AND id > $2 AND status->>'kind' = 'rollback'
UNION ALL
SELECT 'the rollback of ' || d.node, d.pushed_by FROM mesh.assignments a JOIN mesh.declarations d USING (node)
JOIN mesh.declarations previous ON (previous.node, previous.epoch, previous.generation) = (d.node, d.epoch, d.generation - 1)
WHERE a.module = $1 AND d.rolled_back_to IS NOT NULL AND d.pushed_at > $3 AND d.body->'modules'->>$1 <> previous.body->'modules'->>$1
UNION ALL
SELECT 'the ' || (status->>'kind'), status->>'by' FROM mesh.operations
WHERE module = $1 AND id > $4 AND $5 <> '' AND task->>'manifest' NOT IN ('', $5)
  AND (status->>'state' = 'succeeded' OR (finished_at IS NULL AND status @> '{"applying": true}'))
UNION ALL
SELECT 'the deploy', r.status->>'by' FROM mesh.releases r
JOIN mesh.manifest_documents released ON (released.module, released.digest) = ($1, r.status->>'manifest')
JOIN mesh.manifest_documents own ON (own.module, own.digest) = ($1, $5)
WHERE r.module = $1 AND r.id > $2 AND r.status->>'state' = 'succeeded' AND released.recorded_at > own.recorded_at
  AND released.digest IS DISTINCT FROM r.status->>'previous'
  AND NOT EXISTS (SELECT FROM mesh.operations WHERE module = $1 AND id < $4 AND status->'releases' @> to_jsonb(r.id))
LIMIT 1`

func (d *deploy) checkNoLaterVersion(ctx context.Context, q extension.Queryer, op *operation) error {
	var request, by string
	err := q.QueryRow(ctx, laterVersionSQL, op.Module, d.Before.Release, op.Created, op.ID, d.Manifest).Scan(&request, &by)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for later changes of %s: %w", op.Module, err)
	}
	return overruledError(op, request, by)
}

// awaitTurn waits for a restore or move of the module, for its unfinished releases, and for earlier deploys that are ready too.
func awaitTurn(ctx context.Context, r *runner) error {
	holds, err := moduledata.Holds(ctx, r.Store)
	if err != nil {
		return err
	}
	if hold, held := holds[r.Module]; held && !hold.IsRemoval() {
		return r.wait("waiting for " + hold.String())
	}
	earlier, err := query(ctx, r.Store, `
finished_at IS NULL AND module = $1 AND id < $2 AND status->>'state' = $3 AND status->>'step' IN ($4, $5) AND NOT status @> '{"applying": true}'`,
		r.Module, r.ID, api.OperationRunning, api.DeployPlan, api.DeployRelease)
	if err != nil {
		return err
	}
	active, err := api.ReleaseList.Do(ctx, r.API, api.ReleaseListIn{Module: r.Module, Active: true})
	switch {
	case err != nil:
		return err
	case len(active.Releases) > 0:
		r.wakeAfterRelease(ctx, active.Releases[0])
		return r.wait("waiting for " + active.Releases[0].Name())
	case len(earlier) > 0:
		return r.wait("waiting for an earlier deploy by " + earlier[0].By)
	}
	return nil
}
