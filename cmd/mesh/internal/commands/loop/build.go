package loop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/buildwatch"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func buildCommand(a *cli.App) *cobra.Command {
	var in api.BuildRequestIn
	var logs bool
	command := &cobra.Command{
		Use:   "build --behind | build MODULE… | build URL [PATH] [--ref REF]",
		Short: "Build modules and publish them to the registry",
		Long: "Build all modules that are behind (out of date), the named modules, or the module at a path in a\n" +
			"repository. Building does not deploy: nodes change only when you push. A push never sends the\n" +
			"build of another ref than the watched one; deploy it with mesh deploy --commit.\n\n" + cli.ExitHelp,
		Example: "  mesh build --behind\n" +
			"  mesh build shop --logs\n" +
			"  mesh build https://git.example.org/shop.git services/api --ref main",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 && !in.Behind {
				local, err := cmdline.FindLocalModule()
				if err != nil {
					return err
				}
				if local.Name != "" {
					cmdline.AnnounceLocalModule(a, local)
					args = []string{local.Name}
				}
			}
			if err := parseBuildArgs(&in, args); err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return buildAndWait(ctx, a, client, in, logs)
			})
		},
	}
	command.Flags().BoolVar(&in.Behind, "behind", false, "build every module whose source, build recipe or images changed since its last successful build")
	command.Flags().BoolVar(&in.Retry, "retry", false, "with --behind, also retry modules whose current source failed to build")
	command.Flags().StringVar(&in.Ref, "ref", "",
		"branch, tag or full git ref to build (default: the ref that the mesh watches, or else the remote's HEAD)")
	command.Flags().BoolVar(&in.Verify, "verify", false,
		"build every artifact twice and report differences; fail if a stored archive or Go program is not what its source builds")
	command.Flags().BoolVar(&in.UpdateImages, "update-images", false,
		"also update the images that move only on request; release the result with mesh push, or mesh deploy --no-build")
	command.Flags().BoolVar(&in.NoCache, "no-cache", false, "rebuild even if the source is unchanged, without cached layers and with empty cache mounts")
	command.Flags().BoolVar(&logs, "logs", false, "print the full build log in addition to progress messages")
	return command
}

func parseBuildArgs(in *api.BuildRequestIn, args []string) error {
	// The first argument is a module name or a repository URL. A URL always contains ':', '/' or '.', and a
	// module name never does.
	named := len(args) > 0 && !strings.ContainsAny(args[0], ":/.")
	switch {
	case in.Behind && len(args) > 0:
		return cli.UsageError("--behind cannot be combined with a repository or module names")
	case in.Behind && in.Ref != "":
		return cli.UsageError("--behind builds each module from its own recorded ref; --ref requires a repository URL")
	case !in.Behind && len(args) == 0:
		return cli.UsageError("specify what to build: --behind, module names, or a repository URL and path")
	case in.Retry && !in.Behind:
		return cli.UsageError("--retry requires --behind; named modules are always built")
	case named && in.Ref != "":
		return cli.UsageError("a module is built from its own recorded ref; --ref requires a repository URL")
	case named:
		in.Modules = args
		return nil
	case len(args) > 2:
		return cli.UsageError("too many arguments: use mesh build URL [PATH]")
	}
	if len(args) > 0 {
		in.Repository = args[0]
	}
	if len(args) > 1 {
		in.Path = args[1]
	}
	return nil
}

func buildAndWait(ctx context.Context, a *cli.App, client *apiclient.Client, in api.BuildRequestIn, logs bool) error {
	if in.Behind {
		err := a.RetryWhileUnavailable(ctx, func() error {
			unread, err := a.PollRepositories(ctx, client, a.Stderr)
			if err != nil {
				return err
			}
			views.PrintUnreadRepositories(a, unread)
			return nil
		})
		if err != nil {
			return err
		}
	}
	unverifiable, err := unverifiableModules(ctx, client, in)
	if err != nil {
		return err
	}
	requested, err := api.BuildRequest.Do(ctx, client, in)
	if err != nil {
		return err
	}
	if len(requested.Builds) == 0 {
		return explainNothingToBuild(ctx, a, client)
	}
	if requested.Consumers == 0 {
		fmt.Fprintln(a.Stderr, "no builder is connected; the builds are waiting in the queue")
	}
	ids := make([]string, len(requested.Builds))
	for i, build := range requested.Builds {
		ids[i] = build.ID
		if build.Joined {
			fmt.Fprintf(a.Stderr, "%s is already queued or building; waiting for that build\n", buildwatch.DisplayNameForBuild(build))
		}
	}
	last, err := watchBuilds(ctx, a, client, ids, func(name string, progress schema.Progress) {
		switch {
		case progress.Line == "":
			printBuildPhase(a, name, progress)
		case logs, in.Verify && progress.Phase == schema.PhaseVerify: // the comparisons with the stored digests
			buildwatch.PrintBuildLine(a, progress.At, name, progress.Line)
		}
	})
	if errors.Is(err, context.DeadlineExceeded) {
		message := "timed out; the builds continue in the background"
		if last.Consumers == 0 {
			message = "no builder is connected; the builds stay in the queue"
		}
		return &cli.ExitError{Code: cli.ExitTimeout, Message: message, Hints: []string{"mesh builds shows their progress"}}
	}
	if err != nil {
		return err
	}
	if a.Output == "json" {
		err = a.PrintResult(last, nil)
	}
	code := buildwatch.BuildExitCode(last.Builds)
	unverifiable = slices.DeleteFunc(unverifiable, func(name string) bool { // the builder may still have the stored build's toolchain
		return !slices.ContainsFunc(last.Builds, func(b api.Build) bool { return b.Module == name && b.State == string(schema.OutcomeBuilt) })
	})
	if code == cli.ExitDone && len(unverifiable) > 0 {
		return errors.Join(err, unverifiableError(unverifiable))
	}
	if code == cli.ExitDone && in.Behind {
		return errors.Join(err, checkAssignedSources(ctx, client))
	}
	return errors.Join(err, cli.SilentExit(code))
}

// explainNothingToBuild reports why no build started. Either all modules are up to date, or the outdated ones
// have already failed to build from their current source.
func explainNothingToBuild(ctx context.Context, a *cli.App, client *apiclient.Client) error {
	behind, err := api.ModuleBehind.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	var names []string
	for _, m := range behind.Modules {
		if slices.ContainsFunc(m.Reasons, func(r api.Reason) bool { return r.Code == "NotDeployed" }) {
			fmt.Fprintf(a.Stderr, "note: the last upload of %s was not deployed; to release it: mesh deploy %[1]s\n", m.Module)
			continue
		}
		if m.Suspended != "" {
			fmt.Fprintf(a.Stderr, "note: %s is skipped: %s\n", m.Module, m.Suspended)
			continue
		}
		names = append(names, m.Module)
	}
	if len(names) == 0 {
		if err := invalidSourceError(behind.Broken); err != nil {
			return errors.Join(a.PrintResult(api.BuildWatchOut{}, func() {}), err)
		}
		defer printSourceProblems(a, behind)
		return a.PrintResult(api.BuildWatchOut{}, func() { fmt.Fprintln(a.Stdout, "nothing is behind") })
	}
	return &cli.ExitError{
		Code: cli.ExitPartly, Message: "nothing new to build; the current source of these modules already failed: " + strings.Join(names, ", "),
		Hints: []string{"commit a fix; mesh why NAME shows the error", "mesh build --behind --retry builds them again"},
	}
}

// watchBuilds passes progress events to onProgress and prints each build's result, until all have finished.
func watchBuilds(
	ctx context.Context, a *cli.App, client *apiclient.Client, ids []string, onProgress func(name string, progress schema.Progress),
) (api.BuildWatchOut, error) {
	printed := map[string]bool{}
	lastOutput := time.Now()
	trackProgress := func(name string, progress schema.Progress) {
		if progress.Line == "" { // a phase change; log lines do not reset lastOutput, because the user may not see them
			lastOutput = time.Now()
		}
		onProgress(name, progress)
	}
	reportQueue := buildwatch.QueueReporter(a)
	return buildwatch.FollowBuilds(ctx, a, client, ids, trackProgress, func(builds []api.Build) {
		for _, build := range builds {
			switch {
			case buildwatch.IsBuildFinished(build) && !printed[build.ID]:
				printed[build.ID] = true
				buildwatch.PrintBuildResult(a, build)
			case !buildwatch.IsBuildFinished(build) && !build.Started.IsZero() && time.Since(lastOutput) > cli.StillRunningInterval:
				lastOutput = time.Now()
				buildwatch.PrintBuildLine(a, lastOutput, buildwatch.DisplayNameForBuild(build), "still running after "+time.Since(build.Started).Round(time.Second).String())
			}
		}
		reportQueue(builds)
	})
}

func printBuildPhase(a *cli.App, name string, progress schema.Progress) {
	label := string(progress.Phase)
	if progress.Artifact != "" {
		label += " " + progress.Artifact
	}
	buildwatch.PrintBuildLine(a, progress.At, name, label)
}
