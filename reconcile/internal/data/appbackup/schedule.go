package appbackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	// scheduleCaller is the requester of scheduled runs.
	scheduleCaller = "the schedule"
	// firstBackupDelay lets the script that sets a target also set the policy, before anything is uploaded.
	firstBackupDelay = 30 * time.Second
)

// sweep has the active runs checked for unreachable nodes, and starts the backups that are due.
func sweep(ctx context.Context, work *extension.Run, _ string) (string, error) {
	var active []string
	var due, abandoned, recovering, awaited bool
	err := work.Store.QueryRow(ctx, `
SELECT ARRAY(SELECT module FROM mesh.backup_runs WHERE ended_at IS NULL),
  EXISTS (SELECT FROM mesh.backup_settings WHERE next_at <= mesh.mesh_now()) OR EXISTS (`+startableSQL+`),
  EXISTS (`+abandonedHoldsSQL+`) OR EXISTS (`+runningIncompleteSQL+`),
  EXISTS (SELECT FROM mesh.recovery WHERE active),
  EXISTS (`+awaitedSQL+`)`).Scan(&active, &due, &abandoned, &recovering, &awaited)
	if err != nil {
		return "", fmt.Errorf("check for active and due backups: %w", err)
	}
	if len(active) == 0 && !due && !abandoned && !recovering && !awaited {
		return extension.Done, nil
	}
	return extension.Done, work.Tx(ctx, func(tx pgx.Tx) error {
		if recovering {
			if err := work.Work.Enqueue(ctx, tx, workRecover, "all", time.Time{}); err != nil {
				return err
			}
		}
		if abandoned {
			if err := errors.Join(releaseAbandonedHolds(ctx, tx), completeRunningModules(ctx, work.Context, tx)); err != nil {
				return err
			}
		}
		var err error
		switch { // first, because a release locks the settings and then the work of a run
		case awaited: // backups of their empty data would make the good ones expire
			err = convertAwaited(ctx, work.Context, tx)
		case due:
			err = startIfDue(ctx, work.Context, tx)
		}
		if err != nil {
			return err
		}
		return work.Work.EnqueueMany(ctx, tx, workAdvance, active)
	})
}

// startIfDue advances the schedule, and starts the backups that are due. All the times that have passed during an outage result
// in one backup.
func startIfDue(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	if err := lockSettings(ctx, tx); err != nil {
		return err
	}
	if changing, err := queryRuns(ctx, tx, `WHERE ended_at IS NULL AND kind = $1`, api.RunTarget); err != nil || len(changing) > 0 {
		return err
	}
	p, err := newBackupPlanner(ctx, tx)
	if err != nil {
		return err
	}
	current := p.settings
	switch {
	case !current.hasTarget():
		return startDue(ctx, c, tx, p)
	case current.Next == nil:
		return nil
	}
	if now := c.Clock.Now(); !current.Next.After(now) {
		if err := markScheduled(ctx, tx, p, now); err != nil {
			return err
		}
		if err := advanceSchedule(ctx, c, tx, current.Policy); err != nil {
			return err
		}
	}
	return startDue(ctx, c, tx, p)
}

// markScheduled makes the backups due for one time of the schedule.
func markScheduled(ctx context.Context, tx pgx.Tx, p *planner, now time.Time) error {
	modules := p.scheduledModules()
	if p.settings.Policy.Schedule != hourlySchedule {
		return markDue(ctx, tx, modules, now)
	}
	modules, err := withoutResting(ctx, tx, modules, now)
	if err != nil {
		return err
	}
	return markDue(ctx, tx, modules, now)
}

// markFirstBackups makes everything due at a target that has just been set. One that already has backups waits for the schedule:
// the operator may have come to restore them, and the modules may still be empty.
func markFirstBackups(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	current, err := readSettings(ctx, tx)
	if err != nil {
		return err
	}
	existing, err := readBackups(ctx, tx, api.MeshBackups)
	if err != nil {
		return err
	}
	if current.Next == nil || len(existing) > 0 {
		return nil
	}
	p, err := newPlanner(ctx, tx, current)
	if err != nil {
		return err
	}
	return markDue(ctx, tx, p.scheduledModules(), c.Clock.Now().Add(firstBackupDelay))
}

// startDue starts the due backups whose nodes are idle, and postpones those that are refused. Those that have failed go last,
// because each may hang again.
func startDue(ctx context.Context, c *extension.Context, tx pgx.Tx, p *planner) error {
	var startable []string
	if err := tx.QueryRow(ctx, `SELECT ARRAY(`+startableSQL+` ORDER BY failures, since, module = $1, module)`, api.MeshBackups).Scan(&startable); err != nil {
		return fmt.Errorf("list the backups that are due: %w", err)
	}
	busy, err := readBusyNodes(ctx, tx, p, c.Clock.Now())
	if err != nil {
		return err
	}
	scheduled := p.scheduledModules()
	for _, module := range startable {
		if !slices.Contains(scheduled, module) {
			if err := clearDue(ctx, tx, module); err != nil {
				return err
			}
			continue
		}
		err := newRun(c, module, api.RunBackup, scheduleCaller).startIfIdle(ctx, c, tx, p, busy)
		switch {
		case isHostOutdated(err): // no attempt has failed, and the backup should follow the upgrade at once
			err = resumeDue(ctx, tx, module)
		case errors.As(err, new(*api.Error)):
			err = postponeDue(ctx, tx, module)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func isHostOutdated(err error) bool {
	refusal, ok := errors.AsType[*api.Error](err)
	return ok && refusal.Reason == api.ReasonHostOutdated
}

func advanceSchedule(ctx context.Context, c *extension.Context, tx pgx.Tx, policy api.BackupPolicy) error {
	return store.Exec(ctx, tx, "advance the backup schedule", `UPDATE mesh.backup_settings SET next_at = $1`, nextBackup(policy, c.Clock.Now()))
}

// scheduledModules returns everything that the schedule covers.
func (p *planner) scheduledModules() []string {
	if !p.settings.writesToTarget() {
		return p.listUnprotected()
	}
	return append(slices.DeleteFunc(p.ModulesWithData(), p.settings.excludes), api.MeshBackups)
}

// startIfIdle plans and stores a scheduled backup, unless one of its nodes is busy.
func (r *run) startIfIdle(ctx context.Context, c *extension.Context, tx pgx.Tx, p *planner, busy busyNodes) error {
	if err := p.planBackup(r); err != nil {
		return err
	}
	if r.Module != api.MeshBackups && !busy.reserve(r.Plan) { // a change must not wait for a long upload
		return nil
	}
	if err := r.dumpFirstIfOverdue(ctx, tx); err != nil {
		return err
	}
	return r.insertWithScan(ctx, c, tx, p)
}

// startCovered plans and stores an operator's backup of a module that the schedule covers.
func (r *run) startCovered(ctx context.Context, c *extension.Context, tx pgx.Tx, p *planner) error {
	if err := p.planBackup(r); err != nil {
		return err
	}
	return r.insertWithScan(ctx, c, tx, p)
}

// startAll starts an operator's backup of everything that the schedule covers. A module that is busy gets a failed run that is
// not stored, and one that has not been deployed yet gets none. A scheduled backup refuses the whole call, so that the client can wait.
func startAll(ctx context.Context, c *extension.Context, tx pgx.Tx, p *planner, by string) (runs []api.BackupRun, _ error) {
	if err := p.settings.checkWriter(); err != nil {
		return nil, err
	}
	for _, module := range p.scheduledModules() {
		r := newRun(c, module, api.RunBackup, by)
		err := r.startCovered(ctx, c, tx, p)
		var refusal *api.Error
		switch {
		case err == nil:
		case !errors.As(err, &refusal), refusal.Reason == api.ReasonScheduledBackup:
			return nil, err
		case refusal.Code == api.CodeNotFound:
			continue
		default:
			r.State, r.Message, r.Plan = api.RunFailed, "skipped: "+refusal.Message, nil
		}
		runs = append(runs, r.status())
	}
	if len(runs) == 0 && !p.settings.hasTarget() {
		return nil, errNoTarget
	}
	searches, err := p.startSearches(ctx, c, tx, by)
	return append(runs, searches...), err
}
