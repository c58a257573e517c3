package loop

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/deploys"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/cmd/mesh/internal/placeflags"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func deployCommand(a *cli.App) *cobra.Command {
	var options deploys.DeployOptions
	var placement placeflags.PlacementFlags
	var whole deployAllFlags
	command := &cobra.Command{
		Use:   "deploy MODULE [--commit HASH] [--replicas N] [--set NAME=VALUE] [--batch N|P%] | deploy --all --commit HASH",
		Short: "Build a module's newest commit and release it",
		Long: "Build the module if it is behind, show the plan and release it: providers first, then release jobs,\n" +
			"then one replica at a time, or with --batch several once the first is healthy. A failure returns all\n" +
			"replicas to the previous release. Pending changes to other modules stay pending. A module that is\n" +
			"not assigned to any node gets one replica.\n\n" +
			"The controller runs the deploy, so it continues if this command is lost. Ctrl-C cancels it, unless\n" +
			"the release has started. 'mesh cancel' stops it then too. A later rollback or removal overrules it.\n" +
			"The command also takes the flags of 'mesh place'.\n\n" +
			"Later deploys keep the placement, but a declined or refused deploy does not store it. If too few\n" +
			"nodes fit, the command deploys as many replicas as it can, and warns. With -y, it prints the steps\n" +
			"without the changed resources.\n\n" + deployAllHelp + cli.ExitHelp,
		Example: "  mesh deploy shop --replicas 3 --heal\n  mesh deploy shop --batch 25% -y\n  mesh deploy shop --commit HEAD -y\n" +
			"  mesh deploy --all --commit HEAD --prune -y",
		Args: whole.checkArguments,
		RunE: func(cmd *cobra.Command, args []string) error {
			if whole.all {
				if err := options.Check(cmd); err != nil {
					return err
				}
				return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					return deployAll(ctx, a, client, whole.request, options)
				})
			}
			options.Request.Module, options.Command = args[0], deploys.RepeatCommand(cmd, args[0])
			if placement.AnyGiven() {
				place, err := placement.Parse(cmd, args[0])
				if err != nil {
					return err
				}
				options.Request.Place = &place
			}
			if err := options.Check(cmd); err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				switch {
				case options.Cancel:
					return cancelDeploys(ctx, a, client, args[0], options.Detach)
				case options.Follow:
					return followDeploy(ctx, a, client, args[0], options.Logs)
				}
				return deploys.Deploy(ctx, a, client, options)
			})
		},
	}
	placement.AddTo(command)
	whole.addTo(command)
	flags := command.Flags()
	flags.BoolVar(&options.Request.Retry, "retry", false, "try again although the same source and settings failed to deploy before")
	flags.StringVar(&options.Request.Batch, "batch", "", "replicas to replace at once after the first is healthy, as a number or a percentage (default 1)")
	flags.DurationVar(&options.Soak, "soak", 0, releases.SoakHelp)
	flags.BoolVar(&options.NoBuild, "no-build", false, "release the last build without checking the repository for new commits")
	flags.BoolVar(&options.KeepBuild, "keep-build", false, "release pending config, domains and settings with the build that is already deployed")
	flags.Int64Var(&options.Request.Reapply, "reapply", 0, "release the change that a failed --deploy has set aside under this `number`")
	flags.StringVar(&options.Request.Commit, "commit", "", "deploy this commit, unless a newer one serves: a full hash, or a revision of the local checkout")
	flags.BoolVar(&options.Request.UpdateImages, "update-images", false, "also update the outside images that move only on request")
	cmdline.AddNoBackupFlag(command, &options.Request.NoBackup)
	flags.DurationVar(&options.BackupTimeout, "backup-timeout", 0, "require the restore point at any size, and fail if it takes longer than this")
	flags.BoolVar(&options.Follow, "follow", false, "start nothing; print the progress and result of the module's last deploy")
	flags.BoolVar(&options.Replace, "replace", false, "deploy this directory or --commit even if it lacks the deployed commit or edits")
	flags.BoolVar(&options.Logs, "logs", false, "print the full build log in addition to progress messages")
	flags.BoolVar(&options.Detach, "detach", false, "return as soon as the release has started")
	flags.BoolVar(&options.Cancel, "cancel", false, "cancel the module's unfinished deploys and releases, also a push that waits for it, and restore the replicas that they changed")
	return command
}

// listDeploys returns a module's deploys and launches, newest first.
func listDeploys(ctx context.Context, client api.Caller, module string) ([]api.Operation, error) {
	list, err := api.OperationList.Do(ctx, client, api.OperationListIn{Module: module})
	return slices.DeleteFunc(list.Operations, func(op api.Operation) bool { return op.Kind != api.KindDeploy && op.Kind != api.KindLaunch }), err
}

// followDeploy prints the progress and result of a module's newest unfinished deploy, or else of its last one.
func followDeploy(ctx context.Context, a *cli.App, client *apiclient.Client, module string, logs bool) error {
	recent, err := listDeploys(ctx, client, module)
	if err != nil {
		return err
	}
	if len(recent) == 0 {
		return &cli.ExitError{Code: cli.ExitFailed, Message: module + " has no recent deploy", Hints: []string{"mesh history " + module}}
	}
	op := recent[max(0, slices.IndexFunc(recent, func(op api.Operation) bool { return !op.Done() }))]
	fmt.Fprintf(a.Stderr, "following %s, which %s started %s\n", op.Name(), views.StartedBy(api.Release{By: op.By}), cli.TimeAgo(op.Created))
	if op.Done() && op.Plan != nil {
		op.Plan.Source = api.Commit{} // another commit may serve by now
	}
	op, release, err := deploys.WatchDeploy(ctx, a, client, op, &deploys.DeployWatcher{Observe: true, Logs: logs})
	if err != nil {
		return err
	}
	return deploys.ReportDeploy(a, op, release)
}

// cancelDeploys is like `mesh cancel`, for only the deploys and releases.
func cancelDeploys(ctx context.Context, a *cli.App, client *apiclient.Client, module string, detach bool) error {
	changes, err := operations.ListChanges(ctx, client, module, nil)
	if err != nil {
		return err
	}
	changes.Operations = slices.DeleteFunc(changes.Operations, func(op api.Operation) bool { return op.Kind != api.KindDeploy && op.Kind != api.KindLaunch })
	count := len(changes.Releases) + len(changes.Operations)
	if count == 0 {
		return &cli.ExitError{Code: cli.ExitFailed, Message: module + " has no unfinished release", Hints: []string{"mesh history " + module}}
	}
	return operations.CancelChanges(ctx, a, client, changes, cli.Pluralize(count, "release")+" of "+module, detach)
}
