package retention

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
)

// applyRetentionPlan starts a retention plan's deletions and long-polls for the outcome.
func (r *Retention) applyRetentionPlan(ctx context.Context, c *extension.MethodContext, id string) (api.Retention, error) {
	if err := c.Transact(ctx, func(tx pgx.Tx) error { return startDeletion(ctx, c.Context, tx, id) }); err != nil {
		return api.Retention{}, err
	}
	return waitForRetentionState(ctx, c.Store, id, func(state string) bool { return state == api.RetentionDone || state == api.RetentionFailed })
}

// startDeletion queues the registry deletions in a retention plan. It fails if any of that content is now in
// use.
//
// It skips modules that have been built since the plan was requested. Builds can also start after this call,
// so deleteNextBatch checks for builds again.
func startDeletion(ctx context.Context, c *extension.Context, tx pgx.Tx, id string) error {
	var state string
	var keep int
	var requested time.Time
	err := tx.QueryRow(ctx, `SELECT state, keep, asked_at FROM mesh.retentions WHERE id = $1 FOR UPDATE`, id).Scan(&state, &keep, &requested)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return errPlanNotFound
	case err != nil:
		return fmt.Errorf("load retention run %s: %w", id, err)
	case state == api.RetentionLooking:
		return &api.Error{Code: api.CodeConflict, Message: "the retention plan is not ready yet", Remedy: "wait for the plan and review it"}
	case state != api.RetentionPlanned:
		return nil // already started
	}
	referenced, err := readReferencedDigests(ctx, c, tx, keep)
	if err != nil {
		return err
	}
	if err := checkDeletionsStillUnreferenced(ctx, tx, id, referenced); err != nil {
		return err
	}
	if err := builds.HoldRequests(ctx, tx); err != nil {
		return err
	}
	// Delete nothing from modules that have had a build since the registry was scanned. Such a build may
	// reuse content that was unreferenced at the time of the scan.
	built, err := builds.ModulesBeingBuilt(ctx, tx, requested)
	if err != nil {
		return err
	}
	_, err = tx.Exec(ctx, `
UPDATE mesh.retention_items SET state = 'left'
WHERE retention = $1 AND repository LIKE 'modules/%' AND (split_part(repository, '/', 2) = ANY($2) OR '' = ANY($2))`, id, built)
	if err == nil {
		_, err = tx.Exec(ctx, `UPDATE mesh.retentions SET state = $2, begun_at = mesh.mesh_now() WHERE id = $1`, id, api.RetentionDeleting)
	}
	if err != nil {
		return fmt.Errorf("start deleting registry content for retention run %s: %w", id, err)
	}
	return c.Work.Enqueue(ctx, tx, workRetain, id, time.Time{})
}

// checkDeletionsStillUnreferenced returns an error if the retention plan would delete a digest that is now
// referenced.
func checkDeletionsStillUnreferenced(ctx context.Context, tx pgx.Tx, id string, referenced map[string]string) error {
	var repository, digest string
	err := tx.QueryRow(ctx, `
SELECT repository, digest FROM mesh.retention_items WHERE retention = $1 AND digest = ANY($2) ORDER BY position LIMIT 1`,
		id, slices.Collect(maps.Keys(referenced))).Scan(&repository, &digest)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("check retention plan %s for content that is in use again: %w", id, err)
	}
	return &api.Error{
		Code:    api.CodeConflict,
		Message: fmt.Sprintf("nothing was deleted: the plan is out of date because %s@%s is now needed (%s)", repository, digest, referenced[digest]),
		Remedy:  "run mesh registry retain to create a new plan",
	}
}
