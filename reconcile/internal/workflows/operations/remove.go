package operations

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
)

// removalTask removes a module, which it holds throughout. One permission covers all its steps, so they do not run as the requester.
type removalTask struct {
	Plan     *removal.Plan `json:"plan"`
	Release  int64         `json:"release,omitempty"`  // that takes the module off its nodes
	Deleting bool          `json:"deleting,omitempty"` // a node may have deleted data, also for an earlier removal
	Deleted  int           `json:"deleted,omitempty"`  // the number of the plan's deletions that are done
	Current  deletion      `json:"current,omitzero"`   // the progress of the next one

	CancelledBuild string        `json:"cancelledBuild,omitempty"`
	Point          *removalPoint `json:"point,omitempty"`
}

// holder returns the operation's name in a [moduledata.Hold].
func (op *operation) holder() string { return "operation " + op.key() }

func (t *removalTask) advance(ctx context.Context, r *runner) error {
	if err := r.authorize(ctx, api.OperationRemove.Action); err != nil {
		return err
	}
	if err := checkStillHeld(ctx, r.Store, r.operation); err != nil {
		return err
	}
	err := t.runSteps(ctx, r)
	if pending, ok := errors.AsType[removal.PendingError](err); ok {
		return r.wait(string(pending))
	}
	return err
}

func (t *removalTask) runSteps(ctx context.Context, r *runner) error {
	stages := []stage{
		{api.RemoveWait, t.prepare}, {api.RemoveUndeploy, t.undeploy}, {api.RemoveData, t.deleteData},
		{api.RemoveRecords, t.prepareToForget},
	}
	return r.resume(ctx, stages, func() { r.Applying = true })
}

// checkStillHeld fails after a cancellation, or after the rollback to a controller that ends such holds. The module may have
// been deployed again since.
func checkStillHeld(ctx context.Context, q extension.Queryer, op *operation) error {
	holds, err := moduledata.Holds(ctx, q)
	if err != nil {
		return err
	}
	if holds[op.Module].Run != op.holder() {
		return &api.Error{Code: api.CodeConflict, Message: op.Name() + " was interrupted by a rollback of the controller"}
	}
	return nil
}

func (r *runner) removalSteps() removal.Steps {
	holder := moduledata.AsHolder(r.Context, r.holder())
	return removal.Steps{Context: holder, Module: r.Module, Tx: func(ctx context.Context, change func(pgx.Tx) error) error {
		return r.Tx(ctx, func(tx pgx.Tx) error {
			if err := inventory.LockAssignments(ctx, tx); err != nil {
				return err
			}
			if err := checkStillHeld(ctx, tx, r.operation); err != nil {
				return err
			}
			return change(tx)
		})
	}}
}

// prepare completes the plan once a running release or backup has finished. The hold fails those that have not started.
func (t *removalTask) prepare(ctx context.Context, r *runner) error {
	if err := r.removalSteps().WaitInQueue(ctx); err != nil {
		return err
	}
	backingUp, err := store.Value[bool](ctx, r.Store, "check for a running backup of "+r.Module,
		`SELECT EXISTS (SELECT FROM mesh.backup_runs WHERE module = $1 AND ended_at IS NULL)`, r.Module)
	if err != nil {
		return err
	}
	if backingUp {
		return r.wait("waiting for its backup to finish; mesh backup cancel " + r.Module + " stops it")
	}
	if err := t.updatePlan(ctx, r); err != nil {
		return err
	}
	return t.planPoint(ctx, r)
}

func (t *removalTask) undeploy(ctx context.Context, r *runner) error {
	if t.Release == 0 {
		var started int64
		steps := r.removalSteps()
		steps.NoBackup = t.Plan.NoBackup
		steps.OnStart = func(tx pgx.Tx, id int64) error {
			started = id
			return checkStillHeld(ctx, tx, r.operation)
		}
		err := steps.Undeploy(ctx, "mesh rm by "+r.By) // repeating it finds the release
		t.Release = started
		return err
	}
	release, err := api.ReleaseWatch.Do(ctx, r.API, api.ReleaseWatchIn{ID: t.Release})
	if err != nil {
		return err
	}
	if !release.Done() {
		return r.wait("waiting for " + release.Name() + " to finish removing it")
	}
	nodes, err := removal.DeployedNodes(ctx, r.Store, r.Module)
	if err != nil {
		return err
	}
	if len(nodes) > 0 {
		return &api.Error{
			Code: api.CodeConflict, Message: release.Name() + " did not take the module off " + nodes[0], Remedy: "mesh history " + r.Module + " shows why",
		}
	}
	saved, err := releases.DescribeWrittenPoints(ctx, r.Store, release)
	if err != nil {
		return err
	}
	for _, note := range saved {
		r.note("%s, once the module is deployed again", note)
	}
	return nil
}

// updatePlan includes data that has appeared since the request. A later module of the same name must not inherit part of the
// data, nor may data lose its secrets.
func (t *removalTask) updatePlan(ctx context.Context, r *runner) error {
	mesh, err := inventory.Mesh(ctx, r.Store)
	if err != nil {
		return err
	}
	planned := len(t.Plan.Data)
	if err := t.Plan.Update(ctx, r.Store, mesh); err != nil {
		return err
	}
	for _, d := range t.Plan.Data[planned:] {
		r.note("also found %s", d)
	}
	r.Removal = new(t.Plan.Describe())
	return nil
}

// prepareToForget precedes cleanUp, which deletes the records.
func (t *removalTask) prepareToForget(ctx context.Context, r *runner) error {
	if t.Plan.KeepsRecords() {
		return nil
	}
	if err := t.cancelBuild(ctx, r); err != nil {
		return err
	}
	return t.recordTenant(ctx, r)
}

// cancelBuild ends a build whose result would bring the module back.
func (t *removalTask) cancelBuild(ctx context.Context, r *runner) error {
	id, err := builds.ActiveBuild(ctx, r.Store, r.Module)
	if err != nil {
		return err
	}
	if id == "" {
		return nil
	}
	if id != t.CancelledBuild {
		if _, err := api.BuildCancel.Do(ctx, r.API, api.BuildCancelIn{ID: id}); err != nil && !api.HasCode(err, api.CodeConflict) {
			return err
		}
		t.CancelledBuild = id
	}
	return r.wait("build " + id + " is being cancelled")
}

// cleanUp deletes the records if the removal has succeeded. It ends the hold, unless the data may be partly deleted.
func (t *removalTask) cleanUp(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	if op.Error == nil {
		if err := t.forget(ctx, c, tx, op); err != nil {
			return err
		}
		return moduledata.Release(ctx, tx, op.holder())
	}
	if err := c.Commands.Cancel(ctx, tx, t.Current.Command); err != nil {
		return err
	}
	// After a restore of the mesh, the stored progress is that of the backup, and the removal may have gone further.
	restored := op.State == api.OperationCancelled && op.CancelledBy == ""
	if t.Deleting || (restored && len(t.Plan.Deletions()) > 0) {
		op.markPartlyDone(moduledata.Hold{Kind: moduledata.UnfinishedRemoval, Owner: op.Module}.Remedy())
		return moduledata.LeaveUnfinished(ctx, tx, op.holder())
	}
	if op.Applying {
		op.markPartlyDone("no data was deleted; repeat the command, or run the module again with mesh deploy " + op.Module)
	}
	return moduledata.Release(ctx, tx, op.holder())
}

// forget also deletes the module's earlier operations, whose plans can hold config. Those that the removal has overruled may
// still have a watcher, so they only lose their plans.
func (t *removalTask) forget(ctx context.Context, c *extension.Context, tx pgx.Tx, op *operation) error {
	if err := t.Plan.ForgetRecords(ctx, moduledata.AsHolder(c, op.holder()), tx); err != nil {
		return err
	}
	if t.Plan.KeepsRecords() {
		return nil
	}
	_, err := tx.Exec(ctx, `
WITH deleted AS (DELETE FROM mesh.operations WHERE module = $1 AND finished_at IS NOT NULL AND status->>'state' <> $2)
UPDATE mesh.operations SET status = status - 'plan', task = '{}' WHERE module = $1 AND status->>'state' = $2`, op.Module, api.OperationOverruled)
	if err != nil {
		return fmt.Errorf("delete the operations of %s: %w", op.Module, err)
	}
	return secrets.DeleteByPrefix(ctx, tx, "operations/"+changePrefix(op.Module))
}

// markPartlyDone adds to the error of an operation that some of its changes remain.
func (op *operation) markPartlyDone(remedy string) {
	failure := *op.Error
	failure.Reason, failure.Remedy = api.ReasonPartlyDone, strings.TrimSpace(failure.Remedy+"\n"+remedy)
	op.Error = &failure
}
