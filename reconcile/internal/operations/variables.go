package operations

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// rebuildForVariables makes a deploy that keeps the deployed build compile that build's commit again, if its build variables have
// changed. The commit needs no authorisation, because it already runs.
func (d *deploy) rebuildForVariables(ctx context.Context, q extension.Queryer, status *api.Operation) error {
	if d.Request.Build != api.DeployedBuild {
		return nil
	}
	deployed, err := delivery.DeployedManifest(ctx, q, status.Module)
	if err != nil {
		return err
	}
	changed, commit, err := builds.ChangedVariables(ctx, q, deployed)
	if len(changed) > 0 {
		d.Rebuilds, d.Commit, d.Unbuilt, status.Step = deployed, commit, []string{status.Module}, api.DeployBuild
		status.Notes = append(status.Notes, "building the deployed commit again, for "+strings.Join(changed, ", "))
	}
	return err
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
