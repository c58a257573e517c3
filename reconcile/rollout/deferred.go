package rollout

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// checkDeferredPush reports whether the current wave still releases its modules. Once the push
// has ended, it records the nodes' real generations and schedules another check.
func checkDeferredPush(ctx context.Context, run *extension.Run, rollout string) (waiting bool, problem string, err error) {
	var id int64
	err = run.Store.QueryRow(ctx, `SELECT coalesce(max(release), 0) FROM mesh.rollout_nodes WHERE rollout = $1 AND state = 'pushed'`, rollout).
		Scan(&id)
	if err != nil || id == 0 {
		return false, "", err
	}
	release, err := api.ReleaseWatch.Do(ctx, run.API, api.ReleaseWatchIn{ID: id})
	switch {
	case err != nil:
		return false, "", err
	case release.Done() && release.State != api.ReleaseSucceeded:
		return false, release.Message, nil
	}
	return true, "", run.Tx(ctx, func(tx pgx.Tx) error {
		next := run.Clock.Now().Truncate(time.Second).Add(time.Second)
		if release.Done() {
			_, err := tx.Exec(ctx, `
UPDATE mesh.rollout_nodes SET release = 0, since = mesh.mesh_now(), generation = coalesce(($3::jsonb->>node)::bigint, generation)
WHERE rollout = $1 AND release = $2`, rollout, id, release.PushedGenerations())
			if err != nil {
				return fmt.Errorf("record the generations that release %d sent: %w", id, err)
			}
		}
		return run.Work.Enqueue(ctx, tx, workKind, fmt.Sprintf("%s/%d", rollout, next.UnixMilli()), next.Add(clockTolerance))
	})
}
