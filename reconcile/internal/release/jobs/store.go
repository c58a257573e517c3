package jobs

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const runColumns = `id, module, job, node, trigger, requested_by, state, exit_code, message, created_at, started_at, ended_at`

// scanRun scans runColumns, followed by any further columns.
func scanRun(row pgx.Row, further ...any) (r api.JobRun, err error) {
	var started, ended pgtype.Timestamptz
	columns := []any{&r.ID, &r.Module, &r.Job, &r.Node, &r.Trigger, &r.By, &r.State, &r.ExitCode, &r.Message, &r.Created, &started, &ended}
	err = row.Scan(append(columns, further...)...)
	r.Started, r.Ended = started.Time, ended.Time
	return r, err
}

func queryRuns(ctx context.Context, q extension.Queryer, clauses string, args ...any) ([]api.JobRun, error) {
	rows, err := q.Query(ctx, `SELECT `+runColumns+` FROM mesh.job_runs `+clauses, args...)
	if err != nil {
		return nil, fmt.Errorf("list job runs: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (api.JobRun, error) { return scanRun(row) })
}

// Get returns a run.
func Get(ctx context.Context, q extension.Queryer, id string) (api.JobRun, error) {
	run, err := scanRun(q.QueryRow(ctx, `SELECT `+runColumns+` FROM mesh.job_runs WHERE id = $1`, id))
	if err != nil {
		return run, fmt.Errorf("read job run %s: %w", id, err)
	}
	return run, nil
}

// DownloadFailed reports whether one of the runs has not started, because its node could not pull the image.
func DownloadFailed(ctx context.Context, q extension.Queryer, ids []string) (bool, error) {
	return store.Value[bool](ctx, q, "check job runs for a failed download",
		`SELECT EXISTS (SELECT FROM mesh.job_runs WHERE id = ANY($1) AND download_failed)`, ids)
}

// lockJob serialises the transactions that change the runs of a job, given as <module>/<job>.
func lockJob(ctx context.Context, tx pgx.Tx, job string) error {
	return store.Exec(ctx, tx, "lock job "+job, `SELECT pg_advisory_xact_lock(hashtextextended('mesh.job/' || $1, 0))`, job)
}

// lockRun locks a run's job. The returned run was read before the lock, so its state may be stale.
func lockRun(ctx context.Context, tx pgx.Tx, id string) (api.JobRun, error) {
	run, err := Get(ctx, tx, id)
	if err != nil {
		return run, err
	}
	return run, lockJob(ctx, tx, jobOf(run))
}

// lockActiveRuns locks a job and returns its runs that have not ended, oldest first.
func lockActiveRuns(ctx context.Context, tx pgx.Tx, job string) ([]api.JobRun, error) {
	if err := lockJob(ctx, tx, job); err != nil {
		return nil, err
	}
	return queryRuns(ctx, tx, `WHERE ended_at IS NULL AND module || '/' || job = $1 ORDER BY position`, job)
}

func jobOf(run api.JobRun) string { return run.Module + "/" + run.Job }

func nullIfZero(t time.Time) pgtype.Timestamptz {
	return pgtype.Timestamptz{Time: t, Valid: !t.IsZero()}
}
