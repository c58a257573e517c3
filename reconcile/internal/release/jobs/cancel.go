package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Cancel asks a run's node to stop it. If the node does not confirm that within two minutes, the run ends as
// [api.JobUnknown]. Cancel does nothing if the run has ended.
func Cancel(ctx context.Context, c *extension.Context, tx pgx.Tx, id, by string) error {
	if _, err := lockRun(ctx, tx, id); err != nil {
		return err
	}
	r, err := readActiveRun(ctx, tx, `id = $1`, id)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}
	if r.command != "" && !r.nodeGone { // even if it is unsent: it may be on its way to the broker
		if err := sendStop(ctx, c, tx, r, by); err != nil {
			return err
		}
	}
	if r.unsent {
		return endRun(ctx, c, tx, id, api.JobCancelled, "cancelled by "+by)
	}
	return nil
}

// Abandon ends a run as [api.JobUnknown] because its node is unreachable, so that later runs need not wait for its
// timeout. A report from the node still corrects the outcome. Abandon does nothing if the run has ended.
func Abandon(ctx context.Context, c *extension.Context, tx pgx.Tx, id string) error {
	if _, err := lockRun(ctx, tx, id); err != nil {
		return err
	}
	run, err := Get(ctx, tx, id)
	if err != nil || run.Done() {
		return err
	}
	return endRun(ctx, c, tx, id, api.JobUnknown, "node "+run.Node+" became unreachable")
}

func sendStop(ctx context.Context, c *extension.Context, tx pgx.Tx, r activeRun, by string) error {
	expires, err := store.Value[time.Time](ctx, tx, "cancel job run "+r.ID, `
UPDATE mesh.job_runs SET deadline = least(deadline, mesh.mesh_now() + $2::interval)
WHERE id = $1 RETURNING mesh.mesh_now() + max_duration + $3::interval`, r.ID, reportGrace, command.JobStartTimeout)
	if err != nil {
		return err
	}
	_, err = c.Commands.Enqueue(ctx, tx, extension.Command{
		Node: r.Node, Kind: command.StopJob.Name, Payload: command.StopJobIn{Run: r.ID}, By: by, NotAfter: expires,
	})
	return err
}
