package inspect

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/logmerge"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

// logOptions holds the flags of `mesh logs` that the controller does not see.
type logOptions struct {
	follow, timestamps bool
	waitForAll         bool // wait for unreachable nodes until the timeout
}

func logsCommand(a *cli.App) *cobra.Command {
	var in api.ResourceLogsIn
	var options logOptions
	var node string
	cmd := &cobra.Command{
		Use:   "logs MODULE[/RESOURCE]",
		Short: "Print the logs of a module's containers and services",
		Long: "Print the logs of a module's containers and services from every node that runs it. Lines from\n" +
			"several sources are merged by time, and each is prefixed with its node and resource.\n\n" +
			"--since, --until and --grep also search the containers of earlier releases, whose logs each node stores\n" +
			"for 30 days, up to 128 MiB for each module.\n\n" + cli.ExitHelp,
		Example: "  mesh logs shop --since 10m --timestamps\n  mesh logs shop --since 7d --grep '(?i)error|timeout'\n  mesh logs shop/server --node n1 -f\n  mesh logs shop --previous",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if in.Tail < 0 {
				return cli.UsageError("--tail must not be negative")
			}
			if in.Previous && options.follow {
				return cli.UsageError("--previous cannot be combined with --follow: the previous run has ended")
			}
			if !in.Until.IsZero() && options.follow {
				return cli.UsageError("--until cannot be combined with --follow")
			}
			if in.IsSearch() && !cmd.Flags().Changed("tail") {
				in.Tail = 0
			}
			options.waitForAll = options.follow || cmd.Flags().Changed("timeout")
			if options.follow && !cmd.Flags().Changed("timeout") {
				a.Timeout = 365 * 24 * time.Hour // effectively no timeout: follow the logs until interrupted
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				in.Target = workload.ParseResourceTarget(a, args[0], node)
				if in.Sandbox != "" {
					s, err := workload.FindSandbox(ctx, client, in.Sandbox)
					if err != nil {
						return err
					}
					in.Module = s.Module
				}
				return printLogs(ctx, a, client, in, options)
			})
		},
	}
	cmdline.AddSingleNodeFlag(cmd, &node, "show only logs from this node")
	cmd.Flags().IntVar(&in.Tail, "tail", 100, "number of recent lines to show per container or service; 0, the default for a search, shows as many as fit in a response")
	cmd.Flags().Var(pastTime{&in.Since}, "since", "show only lines after this long ago, such as 10m or 7d, or after a date or an RFC 3339 time")
	cmd.Flags().Var(pastTime{&in.Until}, "until", "show only lines up to this long ago, or up to a date or an RFC 3339 time")
	cmd.Flags().StringVar(&in.Grep, "grep", "", "show only lines that match this regular expression; start it with (?i) to ignore case")
	cmd.Flags().BoolVarP(&options.follow, "follow", "f", false, "stream new lines until interrupted")
	cmd.Flags().BoolVarP(&in.Previous, "previous", "p", false, "show the run before the current one, which crashed, was replaced or was rolled back")
	cmd.Flags().BoolVarP(&options.timestamps, "timestamps", "t", false, "start each line with its time, in UTC")
	workload.AddSandboxFlag(cmd, &in.Sandbox, cobra.ExactArgs(0))
	return cmd
}

// printLogs prints the logs of all nodes, merged by time. An unreachable node delays the others by at most
// firstResponseHold.
func printLogs(ctx context.Context, a *cli.App, client *apiclient.Client, in api.ResourceLogsIn, options logOptions) error {
	submitted, err := api.ResourceLogs.Do(ctx, client, in)
	if err != nil {
		return err
	}
	if len(submitted.Unsearched) > 0 && in.Node == "" {
		a.PrintError("the lines from " + strings.Join(submitted.Unsearched, ", ") + " are missing: the module no longer runs there")
	}
	if a.Output == "json" && !options.follow {
		return printLogsAsJSON(ctx, a, client, submitted, options)
	}
	printer := newLogPrinter(a, len(submitted.Commands), options.timestamps)
	printer.search, printer.showReleases = in.IsSearch(), in.Grep != ""
	following, ctx := errgroup.WithContext(ctx)
	following.Go(func() error {
		return awaitLogs(ctx, printer.App, client, submitted, options, func(c api.Command) {
			cursors := printer.addFirstResponse(c)
			if options.follow && c.State == command.StateSucceeded {
				following.Go(func() error { return printer.followNode(ctx, client, in, c.Node, cursors) })
			}
		})
	})
	err = following.Wait()
	printer.flush()
	switch {
	case err != nil || printer.failed == 0:
		return err
	case printer.failed == len(submitted.Commands):
		return cli.SilentExit(cli.ExitFailed)
	}
	return cli.SilentExit(cli.ExitPartly)
}

// LogsOutput is the output of `mesh logs -o json`.
type LogsOutput struct {
	api.CommandsOut
	Lines []logmerge.Line `json:"lines"` // the lines of all results, merged by time
}

func printLogsAsJSON(ctx context.Context, a *cli.App, client *apiclient.Client, submitted api.CommandsOut, options logOptions) error {
	commands := []api.Command{}
	var logs [][]logmerge.Line
	var undecodable error
	err := awaitLogs(ctx, a, client, submitted, options, func(c api.Command) {
		var out command.LogsOut
		undecodable = errors.Join(undecodable, workload.DecodeCommandResult(c, &out))
		commands = append(commands, c)
		for _, log := range out.Resources {
			logs = append(logs, splitLog(c.Node, log))
		}
	})
	return errors.Join(a.PrintResult(LogsOutput{api.CommandsOut{Commands: commands, Unsearched: submitted.Unsearched}, logmerge.Merge(logs...)}, nil), err, undecodable)
}

// awaitLogs is like workload.AwaitCommands, but stops waiting when only unreachable nodes have yet to respond.
func awaitLogs(ctx context.Context, a *cli.App, client *apiclient.Client, submitted api.CommandsOut, options logOptions, onDone func(api.Command)) error {
	started := time.Now()
	return workload.AwaitCommandsUntil(ctx, a, client, submitted, onDone, func(commands []api.Command) bool {
		return !options.waitForAll && onlyUnreachableRemain(commands, time.Since(started))
	})
}

// onlyUnreachableRemain reports whether some node has responded, and no other is expected to.
func onlyUnreachableRemain(commands []api.Command, waited time.Duration) bool {
	expected := func(c api.Command) bool {
		disconnected := c.Note != ""
		return c.State == command.StateAccepted || (!c.Ended && !disconnected && waited < workload.AcceptTimeout)
	}
	return slices.ContainsFunc(commands, func(c api.Command) bool { return c.Ended }) && !slices.ContainsFunc(commands, expected)
}

// followNode streams one node's logs, resuming each resource's log from its position in cursors.
func (p *logPrinter) followNode(ctx context.Context, client *apiclient.Client, in api.ResourceLogsIn, node string, cursors command.Cursors) error {
	in.Node, in.Wait = node, workload.FollowWaitSeconds
	for {
		in.Cursors = map[string]map[string]string{node: cursors}
		var submitted api.CommandsOut
		err := p.RetryWhileUnavailable(ctx, func() (err error) {
			submitted, err = api.ResourceLogs.Do(ctx, client, in)
			return err
		})
		if api.HasCode(err, api.CodeNotFound) && p.dropNode(err) {
			return nil
		}
		if err != nil {
			return err
		}
		err = workload.AwaitCommands(ctx, p.App, client, submitted, func(c api.Command) {
			if next, ok := p.addResponse(c, followHold); ok {
				cursors = next
			} else {
				backoff.Sleep(ctx, time.Second)
			}
		})
		if err != nil {
			return err
		}
	}
}
