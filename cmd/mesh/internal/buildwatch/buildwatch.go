// Package buildwatch follows builds and prints their progress and results.
package buildwatch

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// BuildExitCode returns the exit code for a set of builds, according to how many failed.
func BuildExitCode(builds []api.Build) int {
	failed := 0
	for _, build := range builds {
		if !buildSucceeded(build.State) {
			failed++
		}
	}
	switch {
	case failed == 0:
		return cli.ExitDone
	case len(builds) == 1:
		return cli.ExitFailed
	default:
		return cli.ExitPartly
	}
}

func buildSucceeded(state string) bool {
	return state == string(schema.OutcomeBuilt) || state == string(schema.OutcomeUnchanged)
}

// IsBuildFinished reports whether a build has ended, with any result.
func IsBuildFinished(build api.Build) bool { return !build.Ended.IsZero() }

// QueueReporter returns a function that prints what the first of the builds waits for, while none of them runs. It prints
// when that changes, and otherwise every cli.StillRunningInterval.
func QueueReporter(a *cli.App) func([]api.Build) {
	var last string
	var lastOutput time.Time
	return func(builds []api.Build) {
		first := slices.IndexFunc(builds, func(b api.Build) bool { return !IsBuildFinished(b) })
		if first < 0 || slices.ContainsFunc(builds, func(b api.Build) bool { return !IsBuildFinished(b) && !b.Started.IsZero() }) {
			return
		}
		if state := builds[first].DescribeState(); state != last || time.Since(lastOutput) > cli.StillRunningInterval {
			last, lastOutput = state, time.Now()
			PrintBuildLine(a, lastOutput, DisplayNameForBuild(builds[first]), state)
		}
	}
}

// PrintBuildLine prints one line of a build's progress.
func PrintBuildLine(a *cli.App, at time.Time, name, text string) {
	fmt.Fprintf(a.Stderr, "  %s  %-12s %s\n", at.Local().Format(time.TimeOnly), name, text)
}

// FollowBuilds polls until every build has finished. After each poll it calls onProgress for each new event
// and then onState.
func FollowBuilds(ctx context.Context, a *cli.App, client *apiclient.Client, ids []string,
	onProgress func(name string, progress schema.Progress), onState func([]api.Build),
) (api.BuildWatchOut, error) {
	names := map[string]string{}
	last := api.BuildWatchOut{Cursor: -1} // the first poll does not wait
	for {
		var update api.BuildWatchOut
		err := a.RetryWhileUnavailable(ctx, func() (err error) {
			update, err = api.BuildWatch.Do(ctx, client, api.BuildWatchIn{IDs: ids, Cursor: last.Cursor})
			return err
		})
		if err != nil {
			return last, err
		}
		last = update
		for _, build := range update.Builds {
			names[build.ID] = DisplayNameForBuild(build)
		}
		for _, progress := range update.Progress {
			onProgress(names[progress.ID], progress)
		}
		onState(update.Builds)
		if !slices.ContainsFunc(update.Builds, func(b api.Build) bool { return !IsBuildFinished(b) }) {
			return last, nil
		}
	}
}

// DisplayNameForBuild returns the name under which a build is printed, since its module may not be known yet.
func DisplayNameForBuild(build api.Build) string {
	switch {
	case build.Module != "":
		return build.Module
	case build.Path != "":
		return build.Path
	default:
		return build.Repository
	}
}

// PrintBuildResult prints the result of a finished build. It prints nothing with -o json.
func PrintBuildResult(a *cli.App, build api.Build) {
	if a.Output == "json" {
		return
	}
	line := fmt.Sprintf("%-9s %-14s %s in %s",
		build.StateLabel(), DisplayNameForBuild(build), cli.OrDash(cli.ShortHashes(build.Digest)), cli.FormatElapsed(build.Started, build.Ended))
	if build.Error != nil {
		line = fmt.Sprintf("%-9s %-14s %s: %s", build.State, DisplayNameForBuild(build), build.Error.Reason, cli.FirstLine(build.Error.Message))
	}
	fmt.Fprintln(a.Stdout, line)
	if build.Moved {
		fmt.Fprintf(a.Stdout, "          %-14s from commit %s, newer than the last polled commit %s\n", "", cli.ShortID(build.Commit), cli.ShortID(build.Noticed))
	}
	for _, artifact := range slices.Sorted(maps.Keys(build.Reproducible)) {
		fmt.Fprintf(a.Stdout, "          %-14s %s\n", artifact, DescribeReproducibility(build.Reproducible[artifact]))
	}
	if build.Candidate && build.PromotedFrom == "" && build.State == string(schema.OutcomeBuilt) {
		fmt.Fprintf(a.Stderr, "hint: no push sends this build; to deploy it: mesh deploy %s --commit %s\n", build.Module, build.Commit)
	}
	if build.Error == nil {
		return
	}
	if build.Error.Remedy != "" {
		fmt.Fprintln(a.Stderr, "hint: "+build.Error.Remedy)
	}
	if last := len(build.Phases) - 1; last >= 0 && build.Phases[last].Phase == schema.PhaseBuild {
		fmt.Fprintln(a.Stderr, "hint: mesh builds logs "+cli.ShortID(build.ID)) // the log has the compiler output
	}
}

// DescribeReproducibility summarizes the result of building an artifact twice.
func DescribeReproducibility(r schema.Reproduction) string {
	if r.Same {
		return "the same both times"
	}
	if difference, networked := strings.CutPrefix(r.Difference, schema.DifferenceNetwork); networked {
		return "differs, possibly because the build has network access: " + difference
	}
	return "differs: " + r.Difference
}
