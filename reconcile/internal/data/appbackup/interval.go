package appbackup

import (
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// hourlySchedule is the default. It skips costly backups at some of its times, whereas any other schedule is followed exactly.
	hourlySchedule = "17 * * * *"
	// maxInterval is the longest time between two backups on that schedule.
	maxInterval = 24 * time.Hour
	// durationFactor limits a module's backups to a tenth of the time, and pauseFactor its pauses to a second per hour.
	durationFactor = 10
	pauseFactor    = 3600
	// scheduleLead is almost the time to the schedule's next turn. A backup is due if waiting for that would exceed its interval.
	scheduleLead = 55 * time.Minute
)

// backupInterval returns how soon after a backup the hourly schedule writes the next. The mesh's own follows its changes instead.
func backupInterval(last *run) time.Duration {
	if last.Module == api.MeshBackups {
		return maxInterval
	}
	pause := time.Duration(last.LongestPause) * time.Millisecond
	return min(max(durationFactor*last.Ended.Sub(last.Started), pauseFactor*pause), maxInterval)
}

// withoutResting removes the modules whose interval has not passed.
func withoutResting(ctx context.Context, q extension.Queryer, modules []string, now time.Time) ([]string, error) {
	newest, err := queryRuns(ctx, q, `WHERE kind = $1 AND ended_at IS NOT NULL AND id IN (SELECT backups->0->>'id' FROM mesh.backup_lists)`, api.RunBackup)
	if err != nil {
		return nil, err
	}
	resting := map[string]bool{}
	for _, last := range newest {
		resting[last.Module] = now.Add(scheduleLead).Before(last.Started.Add(backupInterval(last)))
	}
	return slices.DeleteFunc(modules, func(module string) bool { return resting[module] }), nil
}
