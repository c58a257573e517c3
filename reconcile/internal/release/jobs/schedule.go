package jobs

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// startDueJobs starts the scheduled jobs that are due, and forgets the schedules that are no longer deployed.
func startDueJobs(ctx context.Context, run *extension.Run, _ string) (string, error) {
	deployed, err := listDeployed(ctx, run.Store, "", "")
	if err != nil {
		return "", err
	}
	scheduled := []string{}
	for _, job := range deployed {
		if job.Schedule == "" {
			continue
		}
		scheduled = append(scheduled, job.ID)
		if err := run.Tx(ctx, func(tx pgx.Tx) error { return startIfDue(ctx, run.Context, tx, job) }); err != nil {
			run.Log.Error("failed to check a job's schedule; retrying in a minute", "job", job.ID, "error", err)
		}
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `DELETE FROM mesh.job_schedules WHERE job <> ALL($1)`, scheduled)
		return err
	})
}

// startIfDue creates a run and advances the schedule in one transaction. All the times that have passed
// during an outage result in one run.
func startIfDue(ctx context.Context, c *extension.Context, tx pgx.Tx, job deployedJob) error {
	schedule, err := schema.ParseSchedule(job.Schedule, job.TimeZone)
	if err != nil {
		return err
	}
	if err := checkDataUsable(ctx, tx, schema.ModuleOf(job.ID)); err != nil {
		if refusal := (*api.Error)(nil); errors.As(err, &refusal) {
			return nil // the job stays due
		}
		return err
	}
	active, err := lockActiveRuns(ctx, tx, job.ID)
	if err != nil {
		return err
	}
	due, err := readDueTimes(ctx, tx, job)
	if err != nil {
		return err
	}
	next, now := due[0].next(schedule), due[0].Now
	if next.IsZero() {
		return nil
	}
	if !next.After(now) && job.Online {
		if err := startOrSkip(ctx, c, tx, job, active); err != nil {
			return err
		}
		next = schedule.Next(now)
	}
	_, err = tx.Exec(ctx, `
INSERT INTO mesh.job_schedules AS s (job, schedule, time_zone, next_at) VALUES ($1, $2, $3, $4)
ON CONFLICT (job) DO UPDATE SET schedule = $2, time_zone = $3, next_at = $4 WHERE s IS DISTINCT FROM excluded`,
		job.ID, job.Schedule, job.TimeZone, next)
	return err
}

// dueTime holds the facts that determine when a scheduled job runs next.
type dueTime struct {
	Now    time.Time
	Stored *time.Time // nil if the schedule is new or has changed
	From   time.Time
}

// next returns the time of the job's next run, which may have passed, or the zero time if there is none.
func (d dueTime) next(schedule schema.Schedule) time.Time {
	if d.Stored != nil {
		return *d.Stored
	}
	return schedule.Next(d.From)
}

// readDueTimes returns one entry for each job, in order.
func readDueTimes(ctx context.Context, q extension.Queryer, jobs ...deployedJob) ([]dueTime, error) {
	var ids, schedules, zones []string
	var pushed []time.Time
	for _, job := range jobs {
		ids, schedules, zones, pushed = append(ids, job.ID), append(schedules, job.Schedule), append(zones, job.TimeZone), append(pushed, job.Pushed)
	}
	// A new or changed schedule counts from its push, but from no earlier than the previous check or run.
	return store.Rows(ctx, q, pgx.RowToStructByPos[dueTime], "read when jobs run next", `
SELECT mesh.mesh_now(), (SELECT next_at FROM mesh.job_schedules WHERE job = j.id AND schedule = j.schedule AND time_zone = j.zone),
  greatest(j.pushed, mesh.mesh_now() - interval '1 minute', (
    SELECT max(created_at) FROM mesh.job_runs
    WHERE module = split_part(j.id, '/', 1) AND job = split_part(j.id, '/', 2) AND trigger = 'schedule'))
FROM unnest($1::text[], $2::text[], $3::text[], $4::timestamptz[]) WITH ORDINALITY AS j (id, schedule, zone, pushed, place) ORDER BY place`,
		ids, schedules, zones, pushed)
}

func startOrSkip(ctx context.Context, c *extension.Context, tx pgx.Tx, job deployedJob, active []api.JobRun) error {
	run, err := job.start(ctx, c, tx, api.TriggerSchedule, "")
	if err != nil || len(active) == 0 {
		return err
	}
	return endRun(ctx, c, tx, run.ID, api.JobSkipped, "run "+active[0].ID+" was still in progress")
}
