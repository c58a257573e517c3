package operations

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/queue"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// queuedTask is a deploy or a launch. A removal is in the queue through its hold.
type queuedTask interface {
	entry(op *operation) queue.Entry
}

func (d *deploy) entry(op *operation) queue.Entry {
	entry := queue.Entry{
		Number: queue.Number{Release: d.Before.Release, Offset: op.ID}, Kind: queue.Deploy, Phase: queue.Preparing,
		Name: "the " + string(op.Kind), By: op.By, Manifest: d.Manifest, Tentative: d.Change.isApplied(),
	}
	switch {
	case op.State == api.OperationSucceeded:
		entry.Phase = queue.Succeeded
	case op.Done():
		entry.Phase = queue.Failed
	case op.Applying:
		entry.Phase = queue.Running
	case op.State == api.OperationRunning && (op.Step == api.DeployPlan || op.Step == api.DeployRelease):
		entry.Phase = queue.Ready
	}
	return entry
}

// decideDeploy reads the queue of the module of a deploy or launch, and returns what that must do.
func decideDeploy(ctx context.Context, q extension.Queryer, op *operation) (queue.Decision, error) {
	own := op.task.(queuedTask).entry(op)
	entries, err := deployEntries(ctx, q, op, own.Number)
	if err != nil {
		return queue.Decision{}, err
	}
	rollbacks, err := nodeRollbacks(ctx, q, op.Module, op.Created)
	if err != nil {
		return queue.Decision{}, err
	}
	entries = slices.Concat([]queue.Entry{own}, entries, rollbacks)
	holds, err := moduledata.Holds(ctx, q)
	if err != nil {
		return queue.Decision{}, err
	}
	if hold, held := holds[op.Module]; held {
		entries = append(entries, hold.Entry())
	}
	if err := addBuildTimes(ctx, q, op.Module, entries); err != nil {
		return queue.Decision{}, err
	}
	if d, isDeploy := op.task.(*deploy); isDeploy && own.Phase == queue.Ready {
		if err := d.markOutdated(ctx, q, entries); err != nil {
			return queue.Decision{}, err
		}
	}
	return queue.Decide(entries[0], entries[1:]), nil
}

// markOutdated sets [queue.Entry.Outdated], so that a fix does not wait for the version that it fixes. A deploy that keeps the build
// needs to know which one that is.
func (d *deploy) markOutdated(ctx context.Context, q extension.Queryer, entries []queue.Entry) (err error) {
	if d.Request.Build == api.DeployedBuild {
		return nil
	}
	for i, entry := range entries {
		if entry.Kind != queue.Release || entry.Phase != queue.Running {
			continue
		}
		if entries[i].Outdated, err = releases.IsOutdated(ctx, q, entry.Number.Release, d.Manifest); err != nil {
			return err
		}
	}
	return nil
}

// deployEntries returns the other deploys and the releases that can affect a deploy.
func deployEntries(ctx context.Context, q extension.Queryer, op *operation, number queue.Number) ([]queue.Entry, error) {
	// The operations are read first: one that starts its release meanwhile then appears twice, and not in neither list.
	others, err := query(ctx, q, `module = $1 AND id <> $2 AND (finished_at IS NULL OR id > $2 OR (status->'releases'->>0)::bigint > $3)`,
		op.Module, op.ID, number.Release)
	if err != nil {
		return nil, err
	}
	entries, err := releases.Entries(ctx, q, number, op.Module)
	if err != nil {
		return nil, err
	}
	var deploys []queue.Entry
	for _, other := range others {
		task, queued := other.task.(queuedTask)
		if !queued {
			continue
		}
		deploys = append(deploys, task.entry(other))
		if other.ID < op.ID { // its release is no later request, although it may have a higher number
			entries = slices.DeleteFunc(entries, func(e queue.Entry) bool {
				return e.Phase == queue.Succeeded && slices.Contains(other.Releases, e.Number.Release)
			})
		}
	}
	return append(deploys, entries...), nil
}

// nodeRollbacks returns the rollbacks of whole nodes that have changed a module since a time. They are not releases.
func nodeRollbacks(ctx context.Context, q extension.Queryer, module string, since time.Time) ([]queue.Entry, error) {
	rows, err := q.Query(ctx, `
SELECT 'the rollback of ' || d.node, d.pushed_by FROM mesh.assignments a JOIN mesh.declarations d USING (node)
JOIN mesh.declarations previous ON (previous.node, previous.epoch, previous.generation) = (d.node, d.epoch, d.generation - 1)
WHERE a.module = $1 AND d.rolled_back_to IS NOT NULL AND d.pushed_at > $2 AND d.body->'modules'->>$1 <> previous.body->'modules'->>$1`, module, since)
	if err != nil {
		return nil, fmt.Errorf("list the rollbacks of the nodes of %s: %w", module, err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (queue.Entry, error) {
		entry := queue.Entry{Number: queue.Last(), Kind: queue.Rollback, Phase: queue.Succeeded}
		err := row.Scan(&entry.Name, &entry.By)
		return entry, err
	})
}

// addBuildTimes sets [queue.Entry.Built], if there are builds to compare.
func addBuildTimes(ctx context.Context, q extension.Queryer, module string, entries []queue.Entry) error {
	var digests []string
	for _, entry := range entries {
		if entry.Manifest != "" {
			digests = append(digests, entry.Manifest)
		}
	}
	if len(digests) < 2 {
		return nil
	}
	recorded, err := store.Value[map[string]time.Time](ctx, q, "read the build times of "+module,
		`SELECT jsonb_object_agg(digest, recorded_at) FROM mesh.manifest_documents WHERE module = $1 AND digest = ANY($2)`,
		module, digests)
	if err != nil {
		return err
	}
	for i := range entries {
		entries[i].Built = recorded[entries[i].Manifest]
	}
	return nil
}
