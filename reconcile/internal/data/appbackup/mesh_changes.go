package appbackup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	workChanges = "backups.changes"
	// changeInterval is how often the controller checks for changes. The sweep then starts the backup, so the changes of a command
	// usually share one.
	changeInterval = 15 * time.Second
	// A backup reads all images, although it uploads only new ones. The next therefore waits as long as it took, up to maxChangeRest.
	maxChangeRest = 10 * time.Minute
	// callDuration allows for a call whose change was committed later than its audit record says.
	callDuration = 5 * time.Second
)

// unsavedCalls are SQL patterns of the audited calls that change nothing which a recovery needs. Any other call counts as a change.
var unsavedCalls = []string{
	"backups/cancel", "backups/erase", "backups/scan", "backups/start", "backups/trial", "backups/write%",
	"builds/%", "commands/%", "config/get", "jobs/%", "registries/issue", "registries/plan", "repositories/refresh", "resources/%",
	"sandboxes/exec", "sessions/sign%", "ssh/%", "state/plan", "tunnels/%", "webhooks/replay", "webhooks/test",
}

// followChanges makes the mesh's own backup due once it lacks a release, or a change of access, protection, config or placement.
func followChanges(ctx context.Context, work *extension.Run, _ string) (string, error) {
	var changed bool
	var last struct{ started, ended time.Time }
	err := work.Store.QueryRow(ctx, `
SELECT started_at, coalesce(ended_at, started_at), coalesce(ended_at IS NOT NULL AND started_at < greatest(
    (SELECT max(pushed_at) FROM mesh.declarations),
    (SELECT max(finished_at) FROM mesh.releases),
    (SELECT at + $5::interval FROM mesh.audit_records WHERE outcome = $3 AND method NOT LIKE ALL($4) ORDER BY number DESC LIMIT 1)), false)
FROM mesh.backup_runs WHERE module = $1 AND kind = $2 AND EXISTS (SELECT FROM mesh.backup_settings WHERE next_at IS NOT NULL)
ORDER BY position DESC LIMIT 1`, api.MeshBackups, api.RunBackup, extension.AuditDone, unsavedCalls, callDuration).
		Scan(&last.started, &last.ended, &changed)
	if errors.Is(err, pgx.ErrNoRows) { // the first backup is the schedule's; see markFirstBackups
		return extension.Done, nil
	}
	if err != nil {
		return "", fmt.Errorf("check for changes since the mesh's backup: %w", err)
	}
	if !changed {
		return extension.Done, nil
	}
	current, err := readOptionalSettings(ctx, work.Store)
	if err != nil || !current.writesToTarget() {
		return extension.Done, err
	}
	rested := last.ended.Add(min(last.ended.Sub(last.started), maxChangeRest))
	return extension.Done, work.Tx(ctx, func(tx pgx.Tx) error {
		if err := lockSettings(ctx, tx); err != nil {
			return err
		}
		return addDue(ctx, tx, []string{api.MeshBackups}, rested)
	})
}

// lastOfEachHour selects the mesh's backups that stay beside the retention's. Otherwise a few changes would displace a day's backups.
// They are sorted newest first.
func lastOfEachHour(backups []api.DataBackup, hours int) (ids []string) {
	var previous time.Time
	for _, b := range backups {
		hour := b.Time.Truncate(time.Hour)
		if !hour.Equal(previous) && backups[0].Time.Sub(b.Time) < time.Duration(hours)*time.Hour {
			ids = append(ids, b.ID)
		}
		previous = hour
	}
	return ids
}
