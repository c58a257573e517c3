package change

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func jobCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "job", Short: "List jobs, read their history and logs, and cancel runs"}
	command.AddCommand(jobListCommand(a), jobHistoryCommand(a), jobLogsCommand(a), jobCancelCommand(a))
	return command
}

func jobListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List the deployed jobs with their last and next runs",
		Example: "  mesh job ls shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.JobList, api.JobListIn{Module: cmp.Or(args...)}, func(out api.JobListOut) { printJobs(a, out) })
		},
	}
}

func printJobs(a *cli.App, out api.JobListOut) {
	rows := make([][]string, 0, len(out.Jobs))
	for _, job := range out.Jobs {
		last, next := "-", "-"
		if job.Last != nil {
			last = job.Last.State + ", " + cli.TimeAgo(job.Last.Created)
		}
		if zone, err := time.LoadLocation(job.TimeZone); err == nil && !job.Next.IsZero() {
			next = job.Next.In(zone).Format("2006-01-02 15:04 MST")
		}
		rows = append(rows, []string{job.Module + "/" + job.Name, cmp.Or(job.Schedule, job.Trigger), last, next})
	}
	cli.PrintTable(a.Stdout, "no jobs are deployed", []string{"JOB", "WHEN", "LAST RUN", "NEXT RUN"}, rows)
}

func jobHistoryCommand(a *cli.App) *cobra.Command {
	var in api.JobRunsIn
	command := &cobra.Command{
		Use:     "history [MODULE[/JOB]]",
		Short:   "List runs, newest first",
		Example: "  mesh job history shop/report",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module, in.Job, _ = strings.Cut(cmp.Or(args...), "/")
			return cli.CallAndPrint(a, cmd, api.JobRuns, in, func(out api.JobRunsOut) { printJobRuns(a, out) })
		},
	}
	command.Flags().IntVar(&in.Limit, "limit", 20, "number of runs to list, at most 1000")
	return command
}

func printJobRuns(a *cli.App, out api.JobRunsOut) {
	rows := make([][]string, 0, len(out.Runs))
	for _, run := range out.Runs {
		rows = append(rows, []string{
			run.ID, run.Module + "/" + run.Job, run.Trigger, run.Node, cli.TimeAgo(run.Created), cli.FormatElapsed(run.Started, run.Ended),
			run.State, cli.OrDash(cli.FirstLine(run.Message)),
		})
	}
	cli.PrintTable(a.Stdout, "no runs", []string{"RUN", "JOB", "TRIGGER", "NODE", "CREATED", "DURATION", "STATE", "DETAIL"}, rows)
}

func jobLogsCommand(a *cli.App) *cobra.Command {
	var follow bool
	command := &cobra.Command{
		Use:     "logs MODULE/JOB [RUN]",
		Short:   "Print the output of a run, by default the latest",
		Example: "  mesh job logs shop/migrate",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withJob(a, cmd, args, func(ctx context.Context, client *apiclient.Client, ref api.JobRunRef) error {
				_, err := printRunLog(ctx, a, client, api.JobLogIn{JobRunRef: ref, Wait: follow})
				return err
			})
		},
	}
	command.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing until the run ends")
	return command
}

func jobCancelCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "cancel MODULE/JOB [RUN]",
		Short:   "Stop a run that is in progress",
		Example: "  mesh job cancel shop/reindex",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withJob(a, cmd, args, func(ctx context.Context, client *apiclient.Client, ref api.JobRunRef) error {
				return cancelJobRun(ctx, a, client, ref)
			})
		},
	}
}

func cancelJobRun(ctx context.Context, a *cli.App, client *apiclient.Client, ref api.JobRunRef) error {
	run, err := api.JobCancel.Do(ctx, client, ref)
	if err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "stopping run %s on %s\n", run.ID, run.Node)
	ref.ID = run.ID
	if err := readRunLog(ctx, a, client, api.JobLogIn{JobRunRef: ref, Wait: true}, func(out api.JobLogOut) { run = out.Run }); err != nil {
		return err
	}
	if err := a.PrintResult(run, func() { fmt.Fprintln(a.Stdout, describeRun(run)) }); err != nil || run.State != api.JobUnknown {
		return err
	}
	return cli.SilentExit(cli.ExitFailed)
}
