package releases

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// queryRollouts returns the rollouts that an SQL clause selects. Their rows have what the ended pushes have done, and the nodes of
// a running push show its steps.
func queryRollouts(ctx context.Context, q extension.Queryer, clause string, args ...any) ([]api.Rollout, error) {
	scan := func(row pgx.CollectableRow) (r api.Rollout, _ error) {
		var soak time.Duration
		var steps []api.ReleaseStep
		if err := row.Scan(&r.ID, &r.By, &r.State, &r.Message, &soak, &r.Created, &r.Nodes, &steps); err != nil {
			return r, err
		}
		r.Soak = int(soak.Seconds())
		showSteps(r.Nodes, steps)
		return r, nil
	}
	return store.Rows(ctx, q, scan, "read rollouts", `
SELECT id, by, state, message, soak, created, (SELECT jsonb_agg(jsonb_build_object(
  'node', n.node, 'wave', n.wave, 'hash', n.hash, 'state', n.state, 'generation', n.generation, 'since', n.since) ORDER BY n.wave, n.node)
  FROM mesh.rollout_nodes n WHERE n.rollout = r.id), (SELECT status->'steps' FROM mesh.releases WHERE id = r.push)
FROM mesh.rollouts r `+clause, args...)
}

func showSteps(nodes []api.RolloutNode, steps []api.ReleaseStep) {
	pushed := map[string]api.ReleaseStep{}
	for _, s := range steps {
		if s.Kind == api.StepPush {
			pushed[s.Node] = s
		}
	}
	for i := range nodes {
		n := &nodes[i]
		s, hasStarted := pushed[n.Node]
		if !hasStarted {
			continue
		}
		n.State = api.NodePushed
		n.Generation = s.Generation
		if !s.Applied.IsZero() {
			n.State = api.NodeApplied
			n.Since = s.Applied
		}
	}
}

// readRolloutsByNode returns [plan.Pending.Rollouts].
func readRolloutsByNode(ctx context.Context, q extension.Queryer) (map[string]string, error) {
	unfinished, err := queryRollouts(ctx, q, `WHERE state IN ('running', 'paused')`)
	if err != nil {
		return nil, err
	}
	byNode := map[string]string{}
	for _, r := range unfinished {
		for _, n := range r.Nodes {
			if n.State != api.NodeApplied {
				byNode[n.Node] = r.ID
			}
		}
	}
	return byNode, nil
}

func wakeRollouts(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	return c.Work.Enqueue(ctx, tx, rolloutWork, allRollouts, time.Time{})
}

// continueRollouts ends, pauses or resumes each rollout whose push has ended.
func (s *service) continueRollouts(ctx context.Context, run *extension.Run, _ string) (string, error) {
	ids, err := store.Value[[]string](ctx, run.Store, "list the rollouts without a running push", `
SELECT ARRAY(SELECT id FROM mesh.rollouts r WHERE (state = 'running' OR push <> 0)
  AND NOT EXISTS (SELECT FROM mesh.releases WHERE id = r.push AND finished_at IS NULL))`)
	if err != nil {
		return "", err
	}
	var failures []error
	for _, id := range ids {
		err := run.Tx(ctx, func(tx pgx.Tx) error { return s.continueRollout(ctx, tx, id) })
		if err != nil {
			failures = append(failures, fmt.Errorf("continue rollout %s: %w", id, err))
		}
	}
	return extension.Done, errors.Join(failures...)
}

func (s *service) continueRollout(ctx context.Context, tx pgx.Tx, id string) error {
	rollout, err := lockRollout(ctx, tx, id)
	if err != nil {
		return err
	}
	var isResumed bool
	var push *api.Release // nil if there is none, or it has been pruned
	err = tx.QueryRow(ctx, `
SELECT resumed_by <> '', (SELECT status - 'steps' FROM mesh.releases WHERE id = r.push) FROM mesh.rollouts r WHERE id = $1`,
		id).Scan(&isResumed, &push)
	if err != nil {
		return fmt.Errorf("read its push: %w", err)
	}
	if push != nil && !push.Done() { // another one has started meanwhile
		return nil
	}
	err = store.Exec(ctx, tx, "record the results of its push", `
WITH ended AS (UPDATE mesh.rollouts SET push = 0 WHERE id = $1)
UPDATE mesh.rollout_nodes n SET state = shown.state, generation = coalesce(shown.generation, 0), since = shown.since
FROM jsonb_to_recordset($2) shown (node text, state text, generation bigint, since timestamptz)
WHERE (n.rollout, n.node) = ($1, shown.node)`,
		id, rollout.Nodes)
	switch {
	case err != nil:
		return err
	case rollout.State != api.RolloutRunning:
		return nil
	case push == nil, isResumed:
		return s.pushRemainingWaves(ctx, tx, id)
	case push.Failed():
		return setRolloutState(ctx, s.ext, tx, id, api.RolloutPaused, push.Message)
	}
	return setRolloutState(ctx, s.ext, tx, id, api.RolloutDone, "")
}

// pushRemainingWaves starts a push to the nodes that have not applied a rollout, or ends it if there are none.
func (s *service) pushRemainingWaves(ctx context.Context, tx pgx.Tx, id string) error {
	var in api.PushIn
	var waves []map[string]string
	c := &extension.MethodContext{Context: s.ext, Tx: tx}
	progress := &pushProgress{Detached: true}
	err := tx.QueryRow(ctx, `
SELECT coalesce(nullif(resumed_by, ''), by), soak, retry, whole, no_backup, (SELECT jsonb_agg(plans ORDER BY wave) FROM (
  SELECT wave, jsonb_object_agg(node, hash) AS plans FROM mesh.rollout_nodes WHERE rollout = $1 AND state <> 'applied' GROUP BY wave) waves)
FROM mesh.rollouts WHERE id = $1`, id).Scan(&c.Caller.Name, &progress.WaveSoak, &in.Retry, &in.Whole, &in.NoBackup, &waves)
	if err != nil {
		return fmt.Errorf("read the remaining waves of rollout %s: %w", id, err)
	}
	if len(waves) == 0 {
		return setRolloutState(ctx, s.ext, tx, id, api.RolloutDone, "")
	}
	progress.Whole = in.Whole
	_, push, err := s.startPush(ctx, c, in, waves, progress)
	if err != nil {
		return err
	}
	return store.Exec(ctx, tx, "record the push of rollout "+id, `UPDATE mesh.rollouts SET push = $2, resumed_by = '' WHERE id = $1`, id, push)
}

// pausePush has a rollout's push end after its current wave, and after that wave's soak unless skipSoak is set.
func (s *service) pausePush(ctx context.Context, tx pgx.Tx, id string, skipSoak bool) error {
	push, err := store.Value[int64](ctx, tx, "read the push of rollout "+id, `SELECT push FROM mesh.rollouts WHERE id = $1`, id)
	if err != nil {
		return err
	}
	if push == 0 {
		return nil
	}
	_, err = s.update(ctx, tx, push, func(r *runner) error {
		if r.Pushing == nil {
			return fmt.Errorf("pause release %d: it is no push", push)
		}
		r.Pushing.Paused = true
		if skipSoak {
			r.Pushing.WaveSoak = 0
		}
		return r.save(ctx, tx, r.release)
	})
	return err
}
