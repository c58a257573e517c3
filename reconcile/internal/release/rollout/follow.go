package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// followPushes copies the progress of the unfinished rollouts' pushes, once a second for as long as there are any.
func followPushes(ctx context.Context, run *extension.Run, _ string) (string, error) {
	var pushes map[string]int64
	err := run.Store.QueryRow(ctx, `SELECT jsonb_object_agg(id, push) FROM mesh.rollouts WHERE state = 'running' OR push <> 0`).Scan(&pushes)
	if err != nil {
		return "", fmt.Errorf("list unfinished rollouts: %w", err)
	}
	if len(pushes) == 0 {
		return extension.Done, nil
	}
	var failures []error
	for id, push := range pushes {
		if err := followPush(ctx, run, id, push); err != nil {
			failures = append(failures, fmt.Errorf("follow rollout %s: %w", id, err))
		}
	}
	return extension.SyncAgain, errors.Join(failures...)
}

func followPush(ctx context.Context, run *extension.Run, id string, pushID int64) error {
	push := api.Release{State: api.ReleaseSucceeded}
	if pushID != 0 {
		found, err := api.ReleaseWatch.Do(ctx, run.API, api.ReleaseWatchIn{ID: pushID})
		if err != nil && !api.HasCode(err, api.CodeNotFound) {
			return err
		}
		if err == nil {
			push = found
		}
	}
	return run.Tx(ctx, func(tx pgx.Tx) error {
		var state, resumedBy string
		var current int64
		err := tx.QueryRow(ctx, `SELECT state, resumed_by, push FROM mesh.rollouts WHERE id = $1 FOR UPDATE`, id).Scan(&state, &resumedBy, &current)
		if err != nil {
			return fmt.Errorf("lock the rollout: %w", err)
		}
		if current > pushID { // another push has started meanwhile
			return nil
		}
		if err := recordProgress(ctx, tx, id, push); err != nil {
			return err
		}
		switch {
		case !push.Done(), state != api.RolloutRunning:
			return nil
		case push.Failed() && resumedBy == "":
			return setRolloutState(ctx, run.Context, tx, id, api.RolloutPaused, push.Message)
		}
		return continueRollout(ctx, run.Context, tx, id, current != 0 && resumedBy == "")
	})
}

// recordProgress copies the states of a push's nodes. A push that has ended no longer belongs to the rollout.
func recordProgress(ctx context.Context, tx pgx.Tx, id string, push api.Release) error {
	batch := &pgx.Batch{}
	for _, step := range push.Steps {
		if step.Kind != api.StepPush {
			continue
		}
		state := api.NodePushed
		var since *time.Time
		if !step.Applied.IsZero() {
			state = api.NodeApplied
			since = &step.Applied
		}
		batch.Queue(`
UPDATE mesh.rollout_nodes SET state = $3, generation = $4, release = $5, since = CASE state WHEN $3 THEN since ELSE coalesce($6, mesh.mesh_now()) END
WHERE rollout = $1 AND node = $2 AND (state, generation, release) <> ($3, $4, $5)`, id, step.Node, state, step.Generation, push.ID, since)
	}
	if push.Done() {
		batch.Queue(`UPDATE mesh.rollouts SET push = 0 WHERE id = $1 AND push <> 0`, id)
	}
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return fmt.Errorf("record the progress of rollout %s: %w", id, err)
	}
	return nil
}

// continueRollout starts a push to the nodes that have not applied the rollout, or ends it if there are none. If the last push has
// completed, it has also soaked its last wave.
func continueRollout(ctx context.Context, c *extension.Context, tx pgx.Tx, id string, completed bool) error {
	var in api.PushWorkflow
	var resumedBy string
	var soaking bool
	err := tx.QueryRow(ctx, `
SELECT by, resumed_by, soak, retry, whole, no_backup,
  EXISTS (SELECT FROM mesh.rollout_nodes WHERE rollout = $1 AND state = 'applied' AND since > mesh.mesh_now() - soak),
  (SELECT jsonb_agg(plans ORDER BY wave) FROM (
    SELECT wave, jsonb_object_agg(node, hash) AS plans FROM mesh.rollout_nodes WHERE rollout = $1 AND state <> 'applied' GROUP BY wave) waves)
FROM mesh.rollouts WHERE id = $1`, id).Scan(&in.By, &resumedBy, &in.WaveSoak, &in.Retry, &in.Whole, &in.NoBackup, &soaking, &in.Waves)
	switch {
	case err != nil:
		return fmt.Errorf("read the remaining waves of rollout %s: %w", id, err)
	case completed, len(in.Waves) == 0 && !soaking:
		return setRolloutState(ctx, c, tx, id, api.RolloutDone, "")
	case soaking: // it was paused during a soak
		return nil
	}
	in.By = cmp.Or(resumedBy, in.By)
	push, err := c.Workflows.Start(ctx, tx, api.WorkflowPush, in)
	if err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.rollouts SET push = $2::text::bigint, resumed_by = '' WHERE id = $1`, id, push); err != nil {
		return fmt.Errorf("record the push of rollout %s: %w", id, err)
	}
	return nil
}

// pausePush has a rollout's push end after its current wave.
func pausePush(ctx context.Context, c *extension.Context, tx pgx.Tx, id string) error {
	var push int64
	if err := tx.QueryRow(ctx, `SELECT push FROM mesh.rollouts WHERE id = $1`, id).Scan(&push); err != nil {
		return fmt.Errorf("read the push of rollout %s: %w", id, err)
	}
	if push == 0 {
		return nil
	}
	_, err := c.Workflows.Start(ctx, tx, api.WorkflowPush, api.PausePush{ID: push})
	return err
}
