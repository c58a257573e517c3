package retention

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// StartErasure starts a run that deletes the builds of removed modules without a grace period, and returns its ID. Like any run,
// it keeps the content that is still referenced. by must not be empty.
func StartErasure(ctx context.Context, c *extension.Context, tx pgx.Tx, by string, modules []string) (string, error) {
	id, err := createRetentionRun(ctx, c, tx, by, api.RegistryPlanIn{Keep: api.DefaultKeep})
	if err != nil {
		return "", err
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.retentions SET erases = $2 WHERE id = $1`, id, modules); err != nil {
		return "", fmt.Errorf("limit retention run %s to its modules: %w", id, err)
	}
	return id, nil
}

// ReadErasure reports whether a run of [StartErasure] has ended. If a later run may delete more, it also returns the obstacle.
func ReadErasure(ctx context.Context, q extension.Queryer, id string) (ended bool, obstacle string, _ error) {
	run, err := readRetentionRun(ctx, q, id)
	switch {
	case err != nil:
		return false, "", err
	case run == nil:
		return true, "newer cleanups have replaced this one", nil
	case run.State == api.RetentionFailed:
		return true, run.Trouble, nil
	case run.State != api.RetentionDone:
		return false, "", nil
	case run.Deleted < run.Plan.Goes+run.Plan.Waits:
		return true, cmp.Or(run.Trouble, "a build or a node may still use them"), nil
	case slices.ContainsFunc(run.Plan.Repositories, func(r api.RetentionRepository) bool { return r.Why[api.StaysRunning] > 0 }):
		return true, "a node still reports them", nil
	}
	return true, "", nil
}

// splitPlan takes out of an erasure's plan the content of other modules, and of those that exist again. It keeps the order.
func (r *retentionRun) splitPlan(ctx context.Context, q extension.Queryer, plan Plan) (selected, spared Plan, _ error) {
	if len(r.erases) == 0 {
		return plan, nil, nil
	}
	manifests, err := inventory.Manifests(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	for _, e := range plan {
		module := repositoryModule(e.Repository)
		if _, exists := manifests[module]; !exists && slices.Contains(r.erases, module) {
			selected = append(selected, e)
		} else {
			e.State, spared = Kept, append(spared, e)
		}
	}
	return selected, spared, nil
}
