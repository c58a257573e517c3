package appbackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// scheduleCaller is the requester of scheduled runs.
const scheduleCaller = "the schedule"

// sweep has the active runs checked for unreachable nodes, and starts the backups that are due.
func sweep(ctx context.Context, work *extension.Run, _ string) (string, error) {
	var active []string
	var due, abandoned, recovering bool
	err := work.Store.QueryRow(ctx, `
SELECT ARRAY(SELECT module FROM mesh.backup_runs WHERE ended_at IS NULL),
  EXISTS (SELECT FROM mesh.backup_settings WHERE coalesce(next_at <= mesh.mesh_now(),
    awaited IS NOT NULL AND policy->>'schedule' <> '' AND NOT EXISTS (SELECT FROM mesh.recovery))),
  EXISTS (`+abandonedHoldsSQL+`) OR EXISTS (`+runningIncompleteSQL+`),
  EXISTS (SELECT FROM mesh.recovery WHERE active)`).Scan(&active, &due, &abandoned, &recovering)
	if err != nil {
		return "", fmt.Errorf("check for active and due backups: %w", err)
	}
	if len(active) == 0 && !due && !abandoned && !recovering {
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
		if err := work.Work.EnqueueMany(ctx, tx, workAdvance, active); err != nil || !due {
			return err
		}
		return startIfDue(ctx, work.Context, tx)
	})
}

// startIfDue starts the backups and advances the schedule in one transaction. All the times that have passed during an
// outage result in one backup.
func startIfDue(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	if err := lockSettings(ctx, tx); err != nil {
		return err
	}
	if changing, err := queryRuns(ctx, tx, `WHERE ended_at IS NULL AND kind = $1`, api.RunTarget); err != nil || len(changing) > 0 {
		return err
	}
	current, err := readSettings(ctx, tx)
	if errors.Is(err, errNoTarget) {
		return nil
	}
	if err != nil {
		return err
	}
	if current.Next == nil && current.Awaited != nil {
		return advanceSchedule(ctx, c, tx, current.Policy)
	}
	if current.Next == nil || current.Next.After(c.Clock.Now()) {
		return nil
	}
	p, err := newPlanner(ctx, tx, current)
	if err != nil {
		return err
	}
	if _, err := startScheduled(ctx, c, tx, p, scheduleCaller); err != nil {
		return err
	}
	return advanceSchedule(ctx, c, tx, current.Policy)
}

func advanceSchedule(ctx context.Context, c *extension.Context, tx pgx.Tx, policy api.BackupPolicy) error {
	if _, err := tx.Exec(ctx, `UPDATE mesh.backup_settings SET next_at = $1`, nextBackup(policy, c.Clock.Now())); err != nil {
		return fmt.Errorf("advance the backup schedule: %w", err)
	}
	return nil
}

// scheduledModules returns everything that the schedule covers.
func (p *planner) scheduledModules() []string {
	return append(slices.DeleteFunc(p.modulesWithData(), p.settings.excludes), api.MeshBackups)
}

// startScheduled starts a backup of everything that the schedule covers. A module that is busy gets a failed run that is
// not stored, and one that has not been deployed yet gets none.
func startScheduled(ctx context.Context, c *extension.Context, tx pgx.Tx, p *planner, by string) (runs []api.BackupRun, err error) {
	for _, module := range p.scheduledModules() {
		r := newRun(c, module, api.RunBackup, by)
		if p.settings.Awaited.includes(module) {
			paused := pausedFinding(module)
			err = &api.Error{Code: api.CodeConflict, Message: paused.Message + "; " + paused.Fix}
		} else if r.Plan, err = p.planBackup(module); err == nil {
			err = r.insert(ctx, c, tx)
		}
		var refusal *api.Error
		switch {
		case err == nil:
		case !errors.As(err, &refusal):
			return nil, err
		case refusal.Code == api.CodeNotFound:
			continue
		default:
			r.State, r.Message, r.Plan = api.RunFailed, "skipped: "+refusal.Message, nil
		}
		runs = append(runs, r.status())
	}
	return runs, nil
}
