package appbackup

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// The delay after a failed backup doubles from firstRetryDelay to maxRetryDelay.
const (
	firstRetryDelay = 5 * time.Minute
	maxRetryDelay   = time.Hour
)

// resumeDelay lets most releases end before the backup that they have stopped starts again, and occupies its nodes.
const resumeDelay = time.Minute

// startableSQL selects the due backups that can start. They wait for a module's other runs. They also wait for a trial, which would
// otherwise have to end between two backups, but not for one that hangs.
const startableSQL = `
SELECT module FROM mesh.due_backups due WHERE start_at <= mesh.mesh_now()
  AND NOT EXISTS (SELECT FROM mesh.backup_settings WHERE next_at IS NULL)
  AND NOT EXISTS (SELECT FROM mesh.backup_runs WHERE ended_at IS NULL AND (module = due.module OR kind = 'target')
    AND (kind <> 'trial' OR due.since > mesh.mesh_now() - interval '5 hours'))`

// markDue makes the schedule back up the modules, starting at the given time. They stay due until each has a backup.
func markDue(ctx context.Context, tx pgx.Tx, modules []string, start time.Time) error {
	return store.Exec(ctx, tx, "store the backups that are due", `
INSERT INTO mesh.due_backups (module, start_at) SELECT unnest($1::text[]), $2 ON CONFLICT (module) DO UPDATE SET start_at = $2`, modules, start)
}

// addDue is like markDue, but does not shorten the delay after a failure.
func addDue(ctx context.Context, tx pgx.Tx, modules []string, start time.Time) error {
	return store.Exec(ctx, tx, "store the backups that are due",
		`INSERT INTO mesh.due_backups (module, start_at) SELECT unnest($1::text[]), $2 ON CONFLICT DO NOTHING`, modules, start)
}

// markPointsDue sets the time of each module's next restore point, unless it has one or the mesh has a target.
func markPointsDue(ctx context.Context, tx pgx.Tx, starts map[string]time.Time) error {
	return store.Exec(ctx, tx, "store the restore points that are due", `
INSERT INTO mesh.due_backups (module, since, start_at) SELECT key, value::timestamptz, value::timestamptz FROM jsonb_each_text($1)
WHERE NOT EXISTS (SELECT FROM mesh.backup_settings) ON CONFLICT DO NOTHING`, starts)
}

// clearDue ends the attempts for a module, or with "" for all.
func clearDue(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the backups that are no longer due", `DELETE FROM mesh.due_backups WHERE $1 IN ('', module)`, module)
}

// postponeDue schedules another attempt for a module whose backup is due.
func postponeDue(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "schedule another backup of "+module, `
UPDATE mesh.due_backups SET failures = failures + 1, start_at = mesh.mesh_now() + least($2::interval * 2 ^ least(failures, 20), $3::interval)
WHERE module = $1`, module, firstRetryDelay, maxRetryDelay)
}

// resumeDue schedules another attempt for a backup that has given way to a release, or waits for the upgrade of a host.
func resumeDue(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "schedule another backup of "+module,
		`UPDATE mesh.due_backups SET start_at = mesh.mesh_now() + $2::interval WHERE module = $1`, module, resumeDelay)
}

// updateDue follows a backup that has ended. An operator who cancels one does not want it back in a few minutes.
func (r *run) updateDue(ctx context.Context, tx pgx.Tx) error {
	if r.isRecorded() || r.CancelledBy != "" {
		return clearDue(ctx, tx, r.Module)
	}
	return postponeDue(ctx, tx, r.Module)
}

func (r *run) isRecorded() bool {
	if r.isLocalBackup() {
		return !slices.ContainsFunc(r.Plan, func(s step) bool { return s.State != api.StepDone })
	}
	return slices.ContainsFunc(r.Plan, func(s step) bool { return s.Action == command.BackupRecord.Name && s.State == api.StepDone })
}

// readMissed returns, by module, since when a backup has been due for too long.
func readMissed(ctx context.Context, q extension.Queryer) (missed map[string]time.Time, _ error) {
	return store.Value[map[string]time.Time](ctx, q, "list the missed backups", `
SELECT jsonb_object_agg(module, since) FROM mesh.due_backups due WHERE since <= mesh.mesh_now() - CASE
  WHEN failures = 0 OR EXISTS (SELECT FROM mesh.backup_runs WHERE ended_at IS NULL AND module = due.module) THEN $2::interval ELSE $1::interval END`,
		startGrace, finishGrace)
}
