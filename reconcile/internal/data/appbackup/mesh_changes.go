package appbackup

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/audit"
)

const (
	workChanges = "backups.changes"
	// changeInterval is how often the controller checks for changes.
	changeInterval = 15 * time.Second
	// changeDelay lets further changes share the backup, so that a minute of them causes at most two.
	changeDelay = 30 * time.Second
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
	current, err := readOptionalSettings(ctx, work.Store)
	if err != nil || !current.schedulesBackups() {
		return extension.Done, err
	}
	runs, err := queryRuns(ctx, work.Store, `WHERE module = $1 AND kind = $2 ORDER BY position DESC LIMIT 1`, api.MeshBackups, api.RunBackup)
	if err != nil || len(runs) == 0 { // the first backup is the schedule's; see markFirstBackups
		return extension.Done, err
	}
	last := runs[0]
	if last.State == api.RunRunning {
		return extension.Done, nil
	}
	changed, err := readLastChange(ctx, work.Store)
	if err != nil || !changed.After(last.Started) {
		return extension.Done, err
	}
	start := work.Clock.Now().Add(changeDelay)
	if rested := last.Ended.Add(min(last.Ended.Sub(last.Started), maxChangeRest)); rested.After(start) {
		start = rested
	}
	return extension.Done, work.Tx(ctx, func(tx pgx.Tx) error {
		if err := lockSettings(ctx, tx); err != nil {
			return err
		}
		if err := addDue(ctx, tx, []string{api.MeshBackups}, start); err != nil {
			return err
		}
		return work.Work.Enqueue(ctx, tx, workSweep, "changes", start) // the periodic sweep could miss the minute
	})
}

func readLastChange(ctx context.Context, q extension.Queryer) (time.Time, error) {
	called, err := audit.LastCall(ctx, q, unsavedCalls)
	if err != nil {
		return time.Time{}, err
	}
	return store.Value[time.Time](ctx, q, "read the time of the last push or release",
		`SELECT greatest($1::timestamptz, (SELECT max(pushed_at) FROM mesh.declarations), (SELECT max(finished_at) FROM mesh.releases))`,
		called.Add(callDuration))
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
