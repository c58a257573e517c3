package appbackup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// MakeWay implements [restorepoint.Service].
func (Points) MakeWay(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) (obstacle string, _ error) {
	if err := lockSettings(ctx, tx); err != nil {
		return "", err
	}
	shares, err := inventory.Shares(ctx, tx)
	if err != nil {
		return "", err
	}
	owners := slices.AppendSeq([]string{module}, maps.Values(shares[module]))
	backups, err := queryRuns(ctx, tx, `WHERE ended_at IS NULL AND kind = $1 AND module = ANY($2) ORDER BY module FOR UPDATE`, api.RunBackup, owners)
	if err != nil {
		return "", err
	}
	for _, r := range backups {
		blocks, err := r.giveWay(ctx, c, tx)
		switch {
		case err != nil:
			return "", err
		case !blocks:
		case r.Module != module: // the operator may not be allowed to read the owner
			obstacle = "a backup of the database that it shares"
		case r.Failure != "":
			obstacle = "the backup of " + module + " to stop"
		default:
			obstacle = fmt.Sprintf("the backup of %s to dump its database; mesh backup cancel %[1]s ends it", module)
		}
	}
	return obstacle, nil
}

// giveWay stops a backup if a release may do so, and reports whether the release must wait for it.
func (r *run) giveWay(ctx context.Context, c *extension.Context, tx pgx.Tx) (blocks bool, _ error) {
	if !r.hasStarted() {
		waits, err := releases.MayChangeData(ctx, tx, r.Module)
		if err != nil {
			return false, err
		}
		if waits { // that release may in turn be waiting for this one
			return false, nil
		}
	}
	isSaving := slices.ContainsFunc(r.Plan, func(s step) bool { return s.Action == command.BackupSave.Name && s.isOpen() })
	if isSaving && r.By == scheduleCaller && !r.DumpsFirst {
		r.GaveWay = true
		if err := r.stopBackup(ctx, c, tx, "a release has stopped it"); err != nil {
			return false, err
		}
		if err := r.save(ctx, tx); err != nil {
			return false, err
		}
		if err := c.Work.Enqueue(ctx, tx, workAdvance, r.Module, time.Time{}); err != nil {
			return false, err
		}
	}
	unreachable, err := nodehealth.Unreachable(ctx, tx)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(r.Plan, func(s step) bool { return r.mayLockTables(s) && !slices.Contains(unreachable, s.host()) }), nil
}

// mayLockTables reports whether a step has yet to finish a dump, or is a dump that its host has yet to stop.
func (r *run) mayLockTables(s step) bool {
	if s.Action != command.BackupSave.Name || s.FromDumps || !slices.ContainsFunc(s.Parts, isDatabase) {
		return false
	}
	isStopping := func(other step) bool { return other.Interrupts && other.isOpen() && other.Node == s.host() }
	return s.isOpen() || (s.State == api.StepFailed && slices.ContainsFunc(r.Plan, isStopping))
}

func isDatabase(part api.BackupPart) bool { return part.Kind == api.PartDatabase }

func (r *run) hasStarted() bool {
	return slices.ContainsFunc(r.Plan, func(s step) bool { return s.Command != "" })
}

// stopBackup skips a backup's remaining steps, and has the hosts stop its commands. That does not involve the target, which may hang.
// The next backup deletes what this one has left there.
func (r *run) stopBackup(ctx context.Context, c *extension.Context, tx pgx.Tx, cause string) error {
	current := r.currentStep()
	if current < 0 || r.Plan[current].Interrupts {
		return nil
	}
	var hosts []string
	for i, s := range r.Plan {
		if s.isOpen() {
			r.Plan[i].State = api.StepSkipped
		}
		if s.Command != "" && (s.isOpen() || s.DumpOnly) && !slices.Contains(hosts, s.host()) {
			hosts = append(hosts, s.host())
		}
	}
	stopped := &r.Plan[current]
	if r.Failure == "" && !r.isRecorded() {
		stopped.State = api.StepFailed
		r.Failure = stopped.String() + ": " + cause
	}
	if err := c.Commands.Cancel(ctx, tx, stopped.Command); err != nil {
		return err
	}
	for _, host := range hosts {
		r.Plan = append(r.Plan, step{Action: command.RestoreCommit.Name, Node: host, Interrupts: true, Optional: true})
	}
	return nil
}
