package jobs

import (
	"context"
	"embed"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Kinds of work.
const (
	workAdvance  = "jobs.advance"  // keyed by <module>/<job>
	workSchedule = "jobs.schedule" // keyed by the minute at which it is due
	workSweep    = "jobs.sweep"
)

// Extension returns the extension to register with the controller.
func Extension() extension.Extension {
	var started time.Time
	advance := func(ctx context.Context, run *extension.Run, job string) (string, error) {
		// After an outage, outcomes may still be waiting in the broker.
		caughtUp := run.Clock.Now().Sub(started) >= reportGrace
		return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error { return advanceJob(ctx, run.Context, tx, job, caughtUp) })
	}
	return extension.Extension{
		Name:         "jobs",
		Requires:     []string{"inventory", "delivery", "commands"},
		Migrations:   extension.Migrations(migrationFiles, "jobs"),
		CommandKinds: []command.Kind{command.StartJob, command.StopJob},
		API:          apiMethods,
		Catalog:      extension.Catalog{Actions: []string{api.JobList.Action, api.JobStart.Action, api.JobLog.Action}},
		Start: func(_ context.Context, c *extension.Context) error {
			started = c.Clock.Now()
			return nil
		},
		Reconcilers: []extension.Reconciler{
			{Name: workAdvance, ShardBy: extension.ShardNone, Run: advance},
			{Name: workSchedule, ShardBy: extension.ShardNone, Run: startDueJobs, SkipInRehearsal: true},
			{Name: workSweep, ShardBy: extension.ShardNone, Run: sweep, Periodic: []extension.Periodic{{Key: "all", Every: 20 * time.Second}}},
		},
		SelfCheck: checkSchedules, References: listReferences, AfterRestore: abandonRuns, Prune: pruneRuns,
	}
}

// sweep has the deadlines of active runs checked now, and the schedules at the next full minute.
func sweep(ctx context.Context, run *extension.Run, _ string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		active, err := store.Value[[]string](ctx, tx, "list active jobs",
			`SELECT array_agg(DISTINCT module || '/' || job) FROM mesh.job_runs WHERE ended_at IS NULL`)
		if err != nil {
			return err
		}
		if err := run.Work.EnqueueMany(ctx, tx, workAdvance, active); err != nil {
			return err
		}
		return enqueueNextMinute(ctx, run, tx)
	})
}

// enqueueNextMinute skips a key that is already queued, because enqueuing it again would write to the disk.
func enqueueNextMinute(ctx context.Context, run *extension.Run, tx pgx.Tx) error {
	minute := run.Clock.Now().UTC().Truncate(time.Minute).Add(time.Minute)
	key := minute.Format("20060102T1504")
	queued, err := work.Pending(ctx, tx, work.Filter{Kinds: map[string][]string{workSchedule: {key}}})
	if err != nil {
		return err
	}
	if len(queued) > 0 {
		return nil
	}
	return run.Work.Enqueue(ctx, tx, workSchedule, key, minute)
}
