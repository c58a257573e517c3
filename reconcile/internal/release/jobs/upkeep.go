package jobs

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Limits of the history.
const (
	runsPerJob = 100
	maxRunAge  = 90 * 24 * time.Hour
)

// pruneRuns counts skipped runs and each trigger separately, so that they cannot displace each other.
func pruneRuns(ctx context.Context, _ *extension.Context, tx pgx.Tx, limits extension.PruneLimits) (bool, error) {
	deleted, err := tx.Exec(ctx, `
DELETE FROM mesh.job_runs WHERE id IN (
  SELECT id FROM (
    SELECT id, created_at, row_number() OVER (PARTITION BY module, job, trigger, state = 'skipped' ORDER BY position DESC) AS place
    FROM mesh.job_runs WHERE ended_at IS NOT NULL) AS ended
  WHERE place > $1 OR created_at < mesh.mesh_now() - $2::interval LIMIT $3)`, runsPerJob, maxRunAge, limits.Batch)
	if err != nil {
		return false, fmt.Errorf("delete old job runs: %w", err)
	}
	return deleted.RowsAffected() == int64(limits.Batch), nil
}

func listReferences(ctx context.Context, _ *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
	return extension.QueryReferences(ctx, q, `SELECT '', payload::text, 'declared', '' FROM mesh.job_runs WHERE ended_at IS NULL`)
}

// abandonRuns ends the runs that were active at the time of a backup and restarts the schedules from the
// present. Anything that was due then may have run since.
func abandonRuns(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	return store.Exec(ctx, tx, "end job runs after the restore", `
WITH forgotten AS (DELETE FROM mesh.job_schedules)
UPDATE mesh.job_runs SET state = $1, message = $2, payload = NULL, ended_at = mesh.mesh_now() WHERE ended_at IS NULL`,
		api.JobUnknown, "the mesh was recovered from a backup taken during the run")
}

// checkSchedules reports the scheduled jobs that are overdue or whose last run did not succeed.
func checkSchedules(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
	schedules, err := Schedules(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	for _, s := range schedules {
		if s.Overdue {
			findings = append(findings, api.Finding{
				Check: "jobs.overdue", Severity: extension.SeverityWarning,
				Message: "scheduled job " + s.Job + " is overdue", Fix: "check that one of its nodes is online: mesh node ls",
			})
		}
		if s.Failed() {
			findings = append(findings, api.Finding{
				Check: "jobs.failed", Event: "job.failed", Severity: extension.SeverityWarning,
				Message: strings.TrimSuffix(s.DescribeFailure()+": "+s.Message, ": "), Fix: "mesh job logs " + s.Job,
			})
		}
	}
	return findings, nil
}

// ForgetModule deletes the finished runs of a module that has been removed.
func ForgetModule(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the job runs of "+module, `DELETE FROM mesh.job_runs WHERE module = $1 AND ended_at IS NOT NULL`, module)
}
