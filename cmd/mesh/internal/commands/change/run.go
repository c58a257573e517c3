package change

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func runJobCommand(a *cli.App) *cobra.Command {
	var node string
	var detach bool
	command := &cobra.Command{
		Use:   "run MODULE/JOB",
		Short: "Run a deployed job now, print its output and exit with its exit code",
		Long: "Run a deployed job now, print its output and exit with its exit code, or with 1 if it has none.\n\n" +
			"The run continues if you interrupt this command. Stop it with mesh job cancel.",
		Example: "  mesh run shop/reindex",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withJob(a, cmd, args, func(ctx context.Context, client *apiclient.Client, ref api.JobRunRef) error {
				return runJob(ctx, a, client, api.JobStartIn{Module: ref.Module, Job: ref.Job, Node: node}, detach)
			})
		},
	}
	cmdline.AddSingleNodeFlag(command, &node, "node to run the job on (default: one of the module's nodes)")
	command.Flags().BoolVar(&detach, "detach", false, "start the run and return without waiting")
	return command
}

// withJob is WithClient for a command whose arguments are MODULE/JOB [RUN].
func withJob(a *cli.App, cmd *cobra.Command, args []string, fn func(context.Context, *apiclient.Client, api.JobRunRef) error) error {
	var ref api.JobRunRef
	if ref.Module, ref.Job, _ = strings.Cut(args[0], "/"); ref.Module == "" || ref.Job == "" {
		return cli.UsageError("%q is not MODULE/JOB; mesh job ls lists the jobs", args[0])
	}
	if len(args) > 1 {
		ref.ID = args[1]
	}
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if !cmd.Flags().Changed("timeout") { // a run has its own timeout
			ctx = cmd.Context()
		}
		return fn(ctx, client, ref)
	})
}

func runJob(ctx context.Context, a *cli.App, client *apiclient.Client, in api.JobStartIn, detach bool) error {
	run, err := api.JobStart.Do(ctx, client, in)
	if err != nil {
		return err
	}
	name := run.Module + "/" + run.Job
	fmt.Fprintf(a.Stderr, "%s: starting run %s on %s\n", name, run.ID, run.Node)
	if detach {
		return a.PrintResult(run, func() { fmt.Fprintln(a.Stdout, run.ID) })
	}
	run, err = printRunLog(ctx, a, client, api.JobLogIn{Module: run.Module, ID: run.ID, Wait: true})
	switch {
	case err != nil:
		fmt.Fprintf(a.Stderr, "the run continues; follow it with mesh job logs -f %s, or stop it with mesh job cancel %[1]s\n", name)
		return err
	case run.State == api.JobSucceeded:
		return nil
	case run.ExitCode != nil && *run.ExitCode > 0:
		return cli.SilentExit(*run.ExitCode)
	}
	return cli.SilentExit(cli.ExitFailed)
}

// printRunLog prints a run's output and then its state.
func printRunLog(ctx context.Context, a *cli.App, client *apiclient.Client, in api.JobLogIn) (api.JobRun, error) {
	var all api.JobLogOut
	err := readRunLog(ctx, a, client, in, func(out api.JobLogOut) {
		all.Run, all.Next, all.Cut = out.Run, out.Next, all.Cut || out.Cut
		if a.Output == "json" {
			all.Text += out.Text
			return
		}
		if out.Cut {
			fmt.Fprintln(a.Stderr, "note: output was omitted here, because only the end of a long log is stored")
		}
		fmt.Fprint(a.Stdout, out.Text)
	})
	if err != nil {
		return all.Run, err
	}
	return all.Run, a.PrintResult(all, func() { fmt.Fprintln(a.Stderr, describeRun(all.Run)) })
}

// readRunLog calls each with a run's log. If in.Wait is set, it continues until the run has ended.
func readRunLog(ctx context.Context, a *cli.App, client *apiclient.Client, in api.JobLogIn, each func(api.JobLogOut)) error {
	for {
		var out api.JobLogOut
		err := a.RetryWhileUnavailable(ctx, func() (err error) {
			out, err = api.JobLog.Do(ctx, client, in)
			return err
		})
		if err != nil {
			return err
		}
		if each(out); !in.Wait || out.Run.Done() {
			return nil
		}
		if out.Run.State == api.JobPending {
			fmt.Fprintf(a.Stderr, "waiting for %s to pull the image and start the container\n", out.Run.Node)
		}
		in.ID, in.From = out.Run.ID, out.Next
	}
}

func describeRun(run api.JobRun) string {
	text := fmt.Sprintf("%s/%s on %s: %s", run.Module, run.Job, run.Node, run.State)
	switch {
	case run.State == api.JobSucceeded:
		return text + " in " + cli.FormatElapsed(run.Started, run.Ended)
	case run.State == api.JobUnknown:
		return text + " (" + run.Message + "); check what it did before you run it again"
	case run.Message != "":
		return text + " (" + run.Message + ")"
	}
	return text
}
