package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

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
	active, err := lockActiveRuns(ctx, tx, job.ID)
	if err != nil {
		return err
	}
	next, now, err := readNextRun(ctx, tx, job, schedule)
	if err != nil || next.IsZero() {
		return err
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

// readNextRun returns when a job is due, and the database's time.
func readNextRun(ctx context.Context, q extension.Queryer, job deployedJob, schedule schema.Schedule) (next, now time.Time, err error) {
	var stored *time.Time
	var from time.Time
	// A new or changed schedule counts from its push, but from no earlier than the previous check or run.
	err = q.QueryRow(ctx, `
SELECT mesh.mesh_now(), (SELECT next_at FROM mesh.job_schedules WHERE job = $1 AND schedule = $2 AND time_zone = $3),
  greatest($4, mesh.mesh_now() - interval '1 minute', (
    SELECT max(created_at) FROM mesh.job_runs
    WHERE module = split_part($1, '/', 1) AND job = split_part($1, '/', 2) AND trigger = 'schedule'))`,
		job.ID, job.Schedule, job.TimeZone, job.Pushed).Scan(&now, &stored, &from)
	if err != nil {
		return next, now, fmt.Errorf("read the next run of job %s: %w", job.ID, err)
	}
	if stored != nil {
		return *stored, now, nil
	}
	return schedule.Next(from), now, nil
}

func startOrSkip(ctx context.Context, c *extension.Context, tx pgx.Tx, job deployedJob, active []api.JobRun) error {
	run, err := job.start(ctx, c, tx, api.TriggerSchedule, "")
	if err != nil || len(active) == 0 {
		return err
	}
	return endRun(ctx, c, tx, run.ID, api.JobSkipped, "run "+active[0].ID+" was still in progress")
}
