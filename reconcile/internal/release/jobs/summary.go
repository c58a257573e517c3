package jobs

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Summary describes a deployed job, for monitoring. A field is nil if there is no such run.
type Summary struct {
	Module, Job   string
	Active        int        // runs that have not ended
	Next          *time.Time // when the next scheduled run is due
	LastSucceeded *time.Time
	// These describe the last run that ended, other than by being skipped or cancelled.
	LastState              *string
	LastStarted, LastEnded *time.Time
}

// Summaries describes all deployed jobs.
func Summaries(ctx context.Context, q extension.Queryer) ([]Summary, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[Summary], "summarise jobs", `
SELECT j.module, j.job, runs.active, s.next_at, runs.succeeded, last.state, last.started_at, last.ended_at
FROM (`+deployedSQL+`) AS deployed (id)
CROSS JOIN LATERAL (VALUES (split_part(deployed.id, '/', 1), split_part(deployed.id, '/', 2))) AS j (module, job)
CROSS JOIN LATERAL (
  SELECT count(*) FILTER (WHERE ended_at IS NULL) AS active, max(ended_at) FILTER (WHERE state = 'succeeded') AS succeeded
  FROM mesh.job_runs r WHERE (r.module, r.job) = (j.module, j.job)) AS runs
LEFT JOIN LATERAL (
  SELECT state, started_at, ended_at FROM mesh.job_runs r
  WHERE (r.module, r.job) = (j.module, j.job) AND ended_at IS NOT NULL AND state NOT IN ('skipped', 'cancelled')
  ORDER BY position DESC LIMIT 1) AS last ON true
LEFT JOIN mesh.job_schedules s ON s.job = deployed.id`, "", "", api.SilentAfter)
}

// Schedule is the state of a scheduled job.
type Schedule struct {
	Job     string // MODULE/JOB
	Overdue bool
	// These describe the last run that ended, other than by being skipped or cancelled. State is empty if there is none.
	State, Node, Message string
	ExitCode             *int
}

// Failed reports whether the job's last run did not succeed.
func (s Schedule) Failed() bool { return s.State != "" && s.State != api.JobSucceeded }

// DescribeFailure names the job and the state of its last run.
func (s Schedule) DescribeFailure() string {
	return "the last run of scheduled job " + s.Job + " ended as " + s.State
}

// Schedules returns the scheduled jobs, sorted.
func Schedules(ctx context.Context, q extension.Queryer) ([]Schedule, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[Schedule], "check scheduled jobs", `
SELECT s.job, s.next_at < mesh.mesh_now() - $1::interval, coalesce(last.state, ''), coalesce(last.node, ''), coalesce(last.message, ''), last.exit_code
FROM mesh.job_schedules s LEFT JOIN LATERAL (
  SELECT state, node, message, exit_code FROM mesh.job_runs r
  WHERE r.module = split_part(s.job, '/', 1) AND r.job = split_part(s.job, '/', 2)
    AND ended_at IS NOT NULL AND state NOT IN ('skipped', 'cancelled')
  ORDER BY position DESC LIMIT 1) AS last ON true
ORDER BY s.job`, connectTimeout)
}
