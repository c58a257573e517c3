package loop

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/deploys"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// applyLaunch uploads a plan's source if necessary, and has the controller launch it.
func applyLaunch(ctx context.Context, a *cli.App, client *apiclient.Client, plan *launch.Plan, o launchOptions) error {
	in, err := a.Launcher(client).Prepare(ctx, plan)
	if err != nil {
		return err
	}
	in.Replicas, in.Tenant, in.Pool, in.TakeOver = o.Replicas, o.tenant, o.pool, in.TakeOver || o.typedName == in.Module
	op, release, err := runLaunch(ctx, a, client, in)
	if in.Tentative && op.Error != nil && op.Error.Reason == api.ReasonUnreadableSource {
		fmt.Fprintf(a.Stderr, "%s\nthe mesh cannot read the remote, so it gets a snapshot\n", op.Error.Message)
		if in, err = a.Launcher(client).WithSnapshot(ctx, plan, in); err == nil {
			op, release, err = runLaunch(ctx, a, client, in)
		}
	}
	if err != nil {
		return err
	}
	progress := *a
	progress.Output, progress.Stdout = "table", io.Discard // the release's result has the URL, which has not answered yet
	err = deploys.ReportDeploy(&progress, op, release)
	if failure, ok := errors.AsType[*cli.ExitError](err); ok && failure.Code == cli.ExitPartly {
		failure.Hints = append(launchHints(release, o), failure.Hints...)
	}
	if err == nil {
		progress.Stdout = a.Stderr
		releases.PrintServing(&progress, *op.Plan, release)
	}
	return err
}

// runLaunch starts a launch, and prints its progress to standard error.
func runLaunch(ctx context.Context, a *cli.App, client *apiclient.Client, in api.LaunchIn) (api.Operation, api.Release, error) {
	op, err := operations.StartOperation(ctx, client, api.OperationLaunch, in)
	if err != nil {
		return op, api.Release{}, err
	}
	progress := *a
	progress.Output, progress.Stdout = "table", a.Stderr
	return deploys.WatchDeploy(ctx, &progress, client, op, &deploys.DeployWatcher{HidePlan: true})
}

// warnIfUnprotected warns about a module that has data, in a mesh without a backup target.
func warnIfUnprotected(ctx context.Context, a *cli.App, client *apiclient.Client, module string) {
	status, err := api.BackupStatusShow.Do(ctx, client, api.None{})
	if err != nil { // an operator who may not read the status cannot set a target either
		return
	}
	if slices.Contains(status.Unprotected, module) {
		fmt.Fprintf(a.Stderr, "warning: the data of %s has no backup off its machine; mesh doctor shows how to set one up, or to opt out\n", module)
	}
}

// launchHints returns the commands that address the fault of a release.
func launchHints(release api.Release, o launchOptions) []string {
	again := strings.TrimSpace("mesh launch " + o.Target)
	if o.Image != "" {
		again += " --image " + o.Image
	}
	if o.Name != "" {
		again += " --name " + o.Name
	}
	for _, step := range release.Steps {
		switch fault := step.Fault; {
		case fault.OtherPort != 0:
			return []string{fmt.Sprintf("%s --port %d", again, fault.OtherPort)}
		case fault.Reason == schema.FaultOutOfMemory:
			return []string{`raise "limits.memory" in module.json, or free memory on the node; then run ` + again}
		case releases.DatabaseHints(fault.Output, step.Message) != nil: // the release's own hints have the remedy
		case fault.Reason == schema.FaultExited, fault.Reason == schema.FaultJobFailed:
			return []string{"if its output asks for a variable: mesh config set " + release.Module + " NAME=VALUE, then " + again,
				"if it needs a database: " + again + " --with postgresql"}
		}
	}
	return nil
}
