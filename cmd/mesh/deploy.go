package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/launch"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// deployOptions holds the flags of `mesh deploy`.
type deployOptions struct {
	release                                api.ReleaseIn
	noBuild, logs, detach, cancel, replace bool
}

func (a *app) deployCommand() *cobra.Command {
	var options deployOptions
	var placement placementFlags
	command := &cobra.Command{
		Use:   "deploy MODULE [--replicas N] [--set NAME=VALUE] [--batch N|P%]",
		Short: "Build a module's newest commit and release it",
		Long: "Build the module if it is behind, show the plan and release it: providers first, then release jobs,\n" +
			"then one replica at a time, or with --batch several once the first is healthy. A failure returns all\n" +
			"replicas to the previous release. Pending changes to other modules stay pending. A module that is\n" +
			"not assigned to any node gets one replica.\n\n" +
			"The controller runs the release, so it continues if you interrupt this command. Run the command\n" +
			"again to follow it. The placement flags are those of 'mesh place'.\n\n" +
			"Later deploys keep the placement, but a declined or refused deploy does not store it. If too few\n" +
			"nodes fit, the command deploys as many replicas as it can, and warns. With -y, it prints the steps\n" +
			"without the changed resources. --cancel also cancels a push that is waiting for the module.\n\n" + exitHelp,
		Example: "  mesh deploy shop --replicas 3 --heal\n  mesh deploy shop --batch 25% -y\n  mesh deploy shop --cancel",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			options.release.Module = args[0]
			if placement.anyGiven() {
				place, err := placement.parse(cmd, args[0])
				if err != nil {
					return err
				}
				options.release.Place = &place
			}
			if options.cancel && (options.release.Place != nil || options.release.Retry || options.release.Batch != "") {
				return usageError("--cancel cannot be combined with --retry, --batch or placement flags")
			}
			if _, err := options.release.BatchSize(1); err != nil {
				return usageError("--batch: %v", err)
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if options.cancel {
					return a.cancelReleases(ctx, client, args[0], options.detach)
				}
				return a.deploy(ctx, client, options)
			})
		},
	}
	placement.addTo(command)
	flags := command.Flags()
	flags.BoolVar(&options.release.Retry, "retry", false, "try again although the same source and settings failed to deploy before")
	flags.StringVar(&options.release.Batch, "batch", "", "replicas to replace at once after the first is healthy, as a number or a percentage (default 1)")
	flags.BoolVar(&options.noBuild, "no-build", false, "release the last build without checking the repository for new commits")
	flags.BoolVar(&options.replace, "replace", false, "deploy this directory even if it lacks the deployed commit or edits")
	flags.BoolVar(&options.logs, "logs", false, "print the full build log in addition to progress messages")
	flags.BoolVar(&options.detach, "detach", false, "return as soon as the release has started")
	flags.BoolVar(&options.cancel, "cancel", false, "cancel the module's unfinished releases and restore the replicas that they changed")
	return command
}

func (a *app) deploy(ctx context.Context, client *apiclient.Client, options deployOptions) error {
	in := options.release
	if !options.detach {
		if err := a.awaitActiveReleases(ctx, client, in.Module); err != nil {
			return err
		}
	}
	var err error
	if in.Place, err = launch.CompletePlacement(ctx, client, in.Module, in.Place); err != nil {
		return err
	}
	if pinned := in.Place != nil && in.Place.At != ""; !options.noBuild && !pinned {
		if _, err := a.shipDirectory(ctx, client, in.Module, options.replace); err != nil {
			return err
		}
		if err := a.buildForDeploy(ctx, client, in.Module, options.logs); err != nil {
			return err
		}
	}
	return a.release(ctx, client, in, "deploy "+in.Module+"?", options.detach)
}

// awaitActiveReleases follows a module's unfinished releases to their end, so that the next plan starts from their result.
func (a *app) awaitActiveReleases(ctx context.Context, client *apiclient.Client, module string) error {
	active, err := api.ReleaseList.Do(ctx, client, api.ReleaseListIn{Module: module, Active: true})
	if err != nil {
		return explainMissingReleases(err)
	}
	for _, release := range slices.Backward(active.Releases) {
		fmt.Fprintf(a.stderr, "following %s, which %s started %s\n", release.Name(), startedBy(release), timeAgo(release.Created))
		if release, err = a.followRelease(ctx, client, release); err != nil {
			return err
		}
		fmt.Fprintln(a.stderr, describeRelease(release))
	}
	return nil
}

func (a *app) cancelReleases(ctx context.Context, client *apiclient.Client, module string, detach bool) error {
	active, err := api.ReleaseList.Do(ctx, client, api.ReleaseListIn{Module: module, Active: true})
	if err != nil {
		return explainMissingReleases(err)
	}
	if len(active.Releases) == 0 {
		return &exitError{code: exitFailed, message: module + " has no unfinished release", hints: []string{"mesh history " + module}}
	}
	what := pluralize(len(active.Releases), "release") + " of " + module
	for _, release := range active.Releases {
		if release.Kind == api.ReleasePush {
			fmt.Fprintf(a.stderr, "warning: release %d is a push by %s; cancelling it also drops its changes to other modules\n", release.ID, startedBy(release))
		}
	}
	if err := a.confirm(ctx, "cancel "+what+"?"); err != nil {
		return err
	}
	for _, release := range active.Releases { // newest first, so that no queued release starts meanwhile
		_, cancelErr := api.ReleaseCancel.Do(ctx, client, api.ReleaseRef{ID: release.ID})
		err = cmp.Or(err, cancelErr) // a step of a restore or move is refused, but the releases that wait for it are not
	}
	if err != nil {
		return err
	}
	if !detach {
		if err := a.awaitActiveReleases(ctx, client, module); err != nil {
			return err
		}
	}
	return a.printDone("cancelled %s", what)
}

// buildForDeploy builds a module's newest commit if necessary, together with the dependencies that it lacks.
func (a *app) buildForDeploy(ctx context.Context, client *apiclient.Client, name string, logs bool) error {
	names, err := a.launcher(client).ModulesToBuild(ctx, name)
	if err != nil || len(names) == 0 {
		return err
	}
	err = a.withProgressOutput().buildAndWait(ctx, client, api.BuildRequestIn{Modules: names}, logs)
	if isSilentExit(err) {
		return &exitError{code: exitFailed, message: "the build failed; nothing was deployed"}
	}
	return err
}
