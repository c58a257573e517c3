package retention

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/docker/go-units"
	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

const (
	// workRelieve starts a run for a registry whose disk is low. Its key is the registry's node.
	workRelieve = "registry.relieve"
	// ampleSpace is the free space above which even a low disk can wait for the daily run.
	ampleSpace = 10 * units.GiB
	// lowPercent is the use of space down to which a host reports a disk as low.
	lowPercent = 75
	// A low disk below smallDisk, and a full one, keep only smallKeep manifests per module.
	smallDisk, smallKeep = 40 * units.GiB, 2
	// relieveInterval is the time between runs for a low disk if nothing was built.
	relieveInterval = 10 * time.Minute
	// nextBuildWindow is how long after a build the controller polls for another.
	nextBuildWindow = 2 * time.Minute
)

// keepUnderPressure returns the number of manifests per module that a node's disk has room for, or 0 if nothing is urgent.
func keepUnderPressure(report schema.Report) int {
	status, _ := pressure.FromInventory(report.Inventory)
	status.Disks = slices.DeleteFunc(status.Disks, func(d pressure.Disk) bool { return d.EngineOnly })
	isRegistry := func(r schema.ResourceStatus) bool { return r.ID == "registry/server" || r.ID == "foundation/registry" }
	switch disk := status.WorstDisk(); {
	case disk.Level == pressure.Normal, disk.Free > ampleSpace, !slices.ContainsFunc(report.Resources, isRegistry):
		return 0
	case disk.InodePercent > 0 && disk.Percent() < lowPercent: // old builds take few inodes
		return 0
	case disk.Level == pressure.Full, disk.Used+disk.Free < smallDisk:
		return smallKeep
	}
	return api.DefaultKeep
}

func queueRelief(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	if keepUnderPressure(report) == 0 {
		return nil
	}
	return c.Work.Enqueue(ctx, tx, workRelieve, report.Node, time.Time{})
}

// startRelief starts a run without a grace period, if that may free anything.
//
// A run skips a module that is being built. Between consecutive deploys, its only chance starts when a build ends, and the node's
// next report may come too late. The reconciler therefore polls while there are builds.
func (r *Retention) startRelief(ctx context.Context, run *extension.Run, node string) (string, error) {
	report, err := inventory.CurrentReport(ctx, run.Store, node)
	if err != nil {
		return "", err
	}
	if report == nil || !r.config.Automatic {
		return extension.Done, nil
	}
	keep := keepUnderPressure(*report)
	if keep == 0 {
		return extension.Done, nil
	}
	recent, err := builds.ModulesBeingBuilt(ctx, run.Store, run.Clock.Now().Add(-nextBuildWindow))
	if err != nil {
		return "", err
	}
	outcome := extension.Done
	if len(recent) > 0 {
		outcome = extension.SyncAgain
	}
	return outcome, run.Tx(ctx, func(tx pgx.Tx) error {
		due, err := isReliefDue(ctx, tx)
		if err != nil {
			return err
		}
		if due {
			_, err = createRetentionRun(ctx, run.Context, tx, "", api.RegistryPlanIn{Keep: keep})
		}
		return err
	})
}

func isReliefDue(ctx context.Context, tx pgx.Tx) (bool, error) {
	var running bool
	var last *time.Time
	err := tx.QueryRow(ctx, `
SELECT coalesce(bool_or(state IN ('looking', 'deleting', 'collecting')), false), max(asked_at) FILTER (WHERE asked_at > mesh.mesh_now() - $1::interval)
FROM mesh.retentions WHERE asked_by = '' AND grace = interval '0'`, relieveInterval).Scan(&running, &last)
	if err != nil {
		return false, fmt.Errorf("load the automatic retention runs: %w", err)
	}
	if running || last == nil {
		return !running, nil
	}
	built, err := builds.ModulesBeingBuilt(ctx, tx, *last)
	if err != nil {
		return false, err
	}
	building, err := builds.ModulesBeingBuilt(ctx, tx, time.Time{})
	return slices.ContainsFunc(built, func(module string) bool { return !Building(building, module) }), err
}

// restartGracePeriods runs after a restore of the mesh, because content may have been needed again since the backup.
func restartGracePeriods(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
	return store.Exec(ctx, tx, "restart the grace periods of registry content",
		`WITH runs AS (DELETE FROM mesh.retentions WHERE asked_by = '' OR erases <> '{}') DELETE FROM mesh.unneeded`)
}

// confirmPlan starts the deletions of a run that the controller has started. A plan that is out of date is left to the next run.
func (s *retentionStep) confirmPlan(ctx context.Context) error {
	return s.Tx(ctx, func(tx pgx.Tx) error {
		// After a restore of the mesh, only a node's report shows that it runs a build that is newer than the backup.
		silent, err := inventory.SilentSinceRestore(ctx, tx)
		if err != nil {
			return err
		}
		if len(silent) > 0 {
			return s.setState(ctx, tx, api.RetentionDone, nil)
		}
		err = startDeletion(ctx, s.Context, tx, s.ID)
		if _, refused := errors.AsType[*api.Error](err); refused {
			return s.setState(ctx, tx, api.RetentionDone, nil)
		}
		return err
	})
}
