package appbackup

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

const (
	workPoints = "backups.points"
	// pointCheckInterval is how often modules are made due. Together with scheduleLead, it is an hour.
	pointCheckInterval = 5 * time.Minute
)

// schedulePoints makes each module due for its next restore point, while the mesh has no target.
func schedulePoints(ctx context.Context, work *extension.Run, _ string) (string, error) {
	if _, err := readSettings(ctx, work.Store); !errors.Is(err, errNoTarget) {
		return extension.Done, err
	}
	p, err := newPlannerWithoutTarget(ctx, work.Store)
	if err != nil {
		return "", err
	}
	starts, err := nextPointTimes(ctx, work.Store, p.scheduledModules(), work.Clock.Now())
	if err != nil {
		return "", err
	}
	if len(starts) == 0 {
		return extension.Done, nil
	}
	return extension.Done, work.Tx(ctx, func(tx pgx.Tx) error {
		if err := lockSettings(ctx, tx); err != nil {
			return err
		}
		return markPointsDue(ctx, tx, starts)
	})
}

// nextPointTimes returns, by module, a time in an hour, or a later one if its last point was costly.
func nextPointTimes(ctx context.Context, q extension.Queryer, modules []string, now time.Time) (map[string]time.Time, error) {
	starts := map[string]time.Time{}
	for _, module := range modules {
		starts[module] = now.Add(scheduleLead)
	}
	newest, err := queryRuns(ctx, q, `
WHERE position IN (SELECT max(position) FROM mesh.backup_runs WHERE kind = $1 AND ended_at IS NOT NULL AND module = ANY($2) GROUP BY module)`,
		api.RunBackup, modules)
	if err != nil {
		return nil, err
	}
	for _, last := range newest {
		if rested := last.Started.Add(backupInterval(last)); rested.After(starts[last.Module]) {
			starts[last.Module] = rested
		}
	}
	return starts, nil
}

// planLocalBackup makes a backup write a restore point, for lack of a target. An operator who has set one expects a backup there,
// so a replaced mesh refuses a request.
func (p *planner) planLocalBackup(r *run) error {
	if err := p.settings.checkWriter(); err != nil && r.By != scheduleCaller {
		return err
	}
	if r.Module == api.MeshBackups {
		return errNoTarget
	}
	parts, err := p.dataToSave(r.Module)
	if err != nil {
		return err
	}
	r.Saving = &restorepoint.Request{Module: r.Module, By: r.By, Reason: "on request", Parts: parts}
	if r.By == scheduleCaller {
		r.Saving.Reason = "of the hourly schedule"
		if p.settings.hasTarget() {
			r.Saving.Reason = "in place of a scheduled backup"
		}
		r.Saving.MaxFileBytes = maxQuickFileBytes
		r.Saving.Parts = slices.DeleteFunc(parts, p.cannotSaveFiles) // the other parts must still get their point
	}
	if len(r.Saving.Parts) == 0 {
		return failure("no node of " + r.Module + " can write a restore point")
	}
	return p.planPoint(r)
}

// cannotSaveFiles reports whether a part is a volume or path whose node is lost, or lacks restic.
func (p *planner) cannotSaveFiles(part api.BackupPart) bool {
	return survey.IsFile(part) && (p.IsLost(part.Node) || !p.canLimitFiles(part.Node))
}

// isLocalBackup reports whether the run is a backup that writes a restore point.
func (r *run) isLocalBackup() bool { return r.Kind == api.RunBackup && r.Saving != nil }
