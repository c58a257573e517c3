package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/buildwatch"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func buildsCommand(a *cli.App) *cobra.Command {
	var in api.BuildListIn
	command := &cobra.Command{
		Use:     "builds [MODULE]",
		Short:   "List builds and their results",
		Example: "  mesh builds\n  mesh builds shop --limit 10",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				if len(args) > 1 || cmdline.Guesses[cmd.CommandPath()+" "+args[0]] != "" {
					return cmdline.UnknownCommandError(cmd, args[0])
				}
				if in.Module != "" {
					return cli.UsageError("name the module either as an argument or with --module")
				}
				in.Module = args[0]
			}
			if in.Limit < 1 {
				return cli.UsageError("--limit %d: must be at least 1", in.Limit)
			}
			return cli.CallAndPrint(a, cmd, api.BuildList, in, func(list api.BuildListOut) { printBuilds(a, list) })
		},
	}
	command.Flags().StringVar(&in.Module, "module", "", "list only builds of this module")
	command.Flags().IntVar(&in.Limit, "limit", 50, "maximum number of builds to list")
	show := &cobra.Command{
		Use:     "show ID|MODULE",
		Short:   "Show a build's phases, artifacts and error; a module name selects its latest build",
		Example: "  mesh builds show shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return fetchAndPrintBuild(a, cmd, args[0], func(out api.BuildShowOut) { printBuild(a, out) })
		},
	}
	command.AddCommand(show, buildLogsCommand(a), buildCancelCommand(a))
	return command
}

func buildLogsCommand(a *cli.App) *cobra.Command {
	var follow bool
	command := &cobra.Command{
		Use:     "logs ID|MODULE",
		Short:   "Print the log of a build, or of a module's latest build",
		Example: "  mesh builds logs shop -f",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if follow {
				return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					return followBuildLog(ctx, a, client, args[0])
				})
			}
			return fetchAndPrintBuild(a, cmd, args[0], func(out api.BuildShowOut) {
				fmt.Fprint(a.Stdout, out.Log)
				if !buildwatch.IsBuildFinished(out.Build) {
					fmt.Fprintf(a.Stderr, "build %s is %s; use -f to follow its log\n", cli.ShortID(out.Build.ID), out.Build.DescribeState())
				}
			})
		},
	}
	command.Flags().BoolVarP(&follow, "follow", "f", false, "stream the log until the build finishes")
	return command
}

// buildLogLine is one line of the output of `mesh builds logs -f -o json` while the build runs.
type buildLogLine struct {
	Build string    `json:"build"`
	Text  string    `json:"text"`
	Time  time.Time `json:"time,omitzero"`
}

// followBuildLog streams a build's log. If the controller restarted during the build, lines from before the
// restart are missing from the stream. They appear in the stored log once the build has finished.
func followBuildLog(ctx context.Context, a *cli.App, client *apiclient.Client, id string) error {
	shown, err := api.BuildShow.Do(ctx, client, api.BuildShowIn{ID: id, Open: true})
	if err != nil {
		return err
	}
	if buildwatch.IsBuildFinished(shown.Build) {
		return a.PrintResult(shown, func() { fmt.Fprint(a.Stdout, shown.Log) })
	}
	last, err := buildwatch.FollowBuilds(ctx, a, client, []string{shown.Build.ID}, func(_ string, progress schema.Progress) {
		switch {
		case progress.Line == "":
		case a.Output == "json":
			_ = json.NewEncoder(a.Stdout).Encode(buildLogLine{Build: progress.ID, Text: progress.Line, Time: progress.At})
		default:
			fmt.Fprintln(a.Stdout, progress.Line)
		}
	}, buildwatch.QueueReporter(a))
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return &cli.ExitError{
			Code: cli.ExitTimeout, Message: "timed out; the build continues in the background",
			Hints: []string{"mesh builds logs -f " + cli.ShortID(shown.Build.ID)},
		}
	case err != nil:
		return err
	case a.Output == "json":
		if shown, err = api.BuildShow.Do(ctx, client, api.BuildShowIn{ID: shown.Build.ID}); err != nil {
			return err
		}
		if err := json.NewEncoder(a.Stdout).Encode(shown); err != nil {
			return err
		}
	case len(last.Builds) == 1:
		fmt.Fprintln(a.Stderr, "build "+cli.ShortID(last.Builds[0].ID)+": "+last.Builds[0].State)
	}
	return cli.SilentExit(buildwatch.BuildExitCode(last.Builds))
}

func buildCancelCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "cancel ID|MODULE",
		Short:   "Cancel a queued or running build without publishing its artifacts",
		Example: "  mesh builds cancel shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				build, err := api.BuildCancel.Do(ctx, client, api.BuildCancelIn{ID: args[0]})
				if err != nil {
					return err
				}
				last, err := buildwatch.FollowBuilds(ctx, a, client, []string{build.ID}, func(string, schema.Progress) {}, func([]api.Build) {})
				if err != nil {
					return err
				}
				return a.PrintResult(last, func() {
					for _, b := range last.Builds {
						fmt.Fprintf(a.Stdout, "build %s of %s: %s\n", cli.ShortID(b.ID), buildwatch.DisplayNameForBuild(b), b.State)
					}
				})
			})
		},
	}
}

func fetchAndPrintBuild(a *cli.App, cmd *cobra.Command, id string, write func(api.BuildShowOut)) error {
	return cli.CallAndPrint(a, cmd, api.BuildShow, api.BuildShowIn{ID: id}, func(out api.BuildShowOut) { write(out) })
}

func printBuilds(a *cli.App, list api.BuildListOut) {
	rows := make([][]string, 0, len(list.Builds))
	for _, b := range list.Builds {
		note := "-"
		if b.Error != nil {
			note = b.Error.Reason + ": " + cli.FirstLine(b.Error.Message)
		} else if b.Queue != nil {
			note = b.DescribeState()
		}
		rows = append(rows, []string{
			cli.ShortID(b.ID), buildwatch.DisplayNameForBuild(b), b.StateLabel(), cli.ShortID(b.Digest), cli.ShortCommit(b.Commit, list.Commits[b.Commit]), cli.TimeAgo(b.Requested),
			cli.FormatElapsed(b.Started, b.Ended), cli.OrDash(b.Builder), note,
		})
	}
	cli.PrintTable(a.Stdout, "no builds", []string{"BUILD", "MODULE", "STATE", "MANIFEST", "COMMIT", "REQUESTED", "DURATION", "BUILDER", "NOTE"}, rows)
}

// describeBuiltCommit returns the commit that was built, with a note if it is newer than the last commit that
// the catalogue had polled.
func describeBuiltCommit(b api.Build) string {
	if b.Moved {
		return b.Commit + ", newer than the last polled commit " + cli.ShortID(b.Noticed)
	}
	return cli.OrDash(b.Commit)
}

func printBuild(a *cli.App, out api.BuildShowOut) {
	b := out.Build
	fmt.Fprintf(a.Stdout, "build     %s\nmodule    %s\nfrom      %s\nref       %s\ncommit    %s\nstate     %s\nmanifest  %s\n"+
		"builder   %s\nrequested %s\ntook      %s\n",
		b.ID, cli.OrDash(b.Module), cli.FormatRepositoryAndPath(b.Repository, b.Path), cli.OrDash(b.Ref), describeBuiltCommit(b),
		b.DescribeState(), cli.OrDash(b.Digest), cli.OrDash(b.Builder), cli.TimeAgo(b.Requested), cli.FormatElapsed(b.Started, b.Ended))
	if b.Error != nil {
		fmt.Fprintf(a.Stdout, "reason    %s\nmessage   %s\nremedy    %s\n",
			b.Error.Reason, strings.ReplaceAll(b.Error.Message, "\n", "\n          "), cli.OrDash(b.Error.Remedy))
		fmt.Fprintf(a.Stdout, "log       mesh builds logs %s\n", cli.ShortID(b.ID))
	}
	for _, phase := range b.Phases {
		fmt.Fprintf(a.Stdout, "phase     %-10s %-14s %d ms\n", phase.Phase, phase.Artifact, phase.Millis)
	}
	for _, name := range slices.Sorted(maps.Keys(out.Artifacts)) {
		artifact := out.Artifacts[name]
		fmt.Fprintf(a.Stdout, "artifact  %-10s %-14s %s\n", artifact.Kind, name, artifact.Digest)
	}
	for _, name := range slices.Sorted(maps.Keys(b.Reproducible)) {
		fmt.Fprintf(a.Stdout, "verify    %-10s %s\n", name, buildwatch.DescribeReproducibility(b.Reproducible[name]))
	}
	if b.Provenance != "" {
		fmt.Fprintf(a.Stdout, "signed    %s\n", b.Provenance)
	}
}
