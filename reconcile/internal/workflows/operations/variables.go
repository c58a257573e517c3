package operations

import (
	"cmp"
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

const rebuildNote = "building the deployed commit again, for %s"

// rebuildForVariables makes a deploy that keeps the deployed build compile that build's commit again, if its build variables have
// changed. The commit needs no authorisation, because it already runs.
func (d *deploy) rebuildForVariables(ctx context.Context, q extension.Queryer, op *operation) error {
	if d.Request.Build != api.DeployedBuild || d.Change.isUnapplied() {
		return nil
	}
	deployed, err := delivery.DeployedManifest(ctx, q, op.Module)
	if err != nil {
		return err
	}
	changed, commit, err := builds.ChangedVariables(ctx, q, deployed)
	if err != nil {
		return err
	}
	if len(changed) > 0 {
		d.Rebuilds = deployed
		d.Commit = commit
		d.Unbuilt = []string{op.Module}
		op.Step = api.DeployBuild
		op.note(rebuildNote, strings.Join(changed, ", "))
	}
	return nil
}

// rebuildsAfterReview reports whether the deploy's change needs a build. That follows the review, because the next push could
// send a build that contains a declined value.
func (d *deploy) rebuildsAfterReview(plan api.ReleasePlan) bool {
	return d.Change.isUnapplied() && len(plan.ChangedVariables) > 0
}

// rebuildWithChange applies the change, and returns the deploy to its build step.
func (d *deploy) rebuildWithChange(ctx context.Context, r *runner) error {
	err := d.Change.apply(ctx, r, func(tx pgx.Tx) error {
		d.Request.Review = false
		if err := d.rebuildForVariables(ctx, tx, r.operation); err != nil {
			return err
		}
		return r.service.wake(ctx, tx, r.operation)
	})
	return cmp.Or(err, errWaiting)
}

// rebuildWithReturnedConfig returns the deploy to its build step, if it returns to a rolled-back source that was built with the
// variables of the rollback.
func (d *deploy) rebuildWithReturnedConfig(ctx context.Context, r *runner, plan api.ReleasePlan) error {
	builtItself := d.Request.Build == api.NewestBuild && d.Request.From == "" && !pinsBuild(d.Request)
	if len(plan.ChangedVariables) == 0 || !builtItself || d.Returned != nil {
		return nil
	}
	err := r.commit(ctx, func(tx pgx.Tx) (err error) {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		if d.Returned, err = releases.ReturnConfig(ctx, tx, r.Module, plan.Manifest); err != nil {
			return err
		}
		if d.Returned == nil {
			return nil
		}
		d.Unbuilt = []string{r.Module}
		d.Manifest = ""
		r.Builds = nil
		r.Step = api.DeployBuild
		r.note("building again with the rolled-back values of %s", strings.Join(plan.ChangedVariables, ", "))
		return r.service.wake(ctx, tx, r.operation)
	})
	if err != nil {
		return err
	}
	if d.Returned != nil {
		return errWaiting
	}
	return nil
}

// checkVariables refuses the deploy's own build if its variables have changed since it started. It also refuses a rebuild
// that would undo another release.
func (d *deploy) checkVariables(ctx context.Context, r *runner, in api.ReleaseIn, plan api.ReleasePlan) error {
	refuse := func(message string) error {
		return &api.Error{Code: api.CodeConflict, Message: message + "; nothing was deployed", Remedy: "run the command again"}
	}
	if d.Rebuilds != "" {
		deployed, err := delivery.DeployedManifest(ctx, r.Store, r.Module)
		if err != nil {
			return err
		}
		if deployed != d.Rebuilds && deployed != d.Manifest {
			return refuse("another version of " + r.Module + " was released during the build")
		}
	}
	if len(plan.ChangedVariables) > 0 && in.Manifest != "" {
		return refuse(r.Module + " was built with other values of " + strings.Join(plan.ChangedVariables, ", "))
	}
	return nil
}
