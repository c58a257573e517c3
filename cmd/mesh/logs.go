package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

// followWaitSeconds is how long a host waits for new log lines before it returns an empty result.
const followWaitSeconds = 5

func (a *app) logsCommand() *cobra.Command {
	var node string
	var tail int
	var since time.Duration
	var follow bool
	cmd := &cobra.Command{
		Use:   "logs MODULE[/RESOURCE]",
		Short: "Print the logs of a module's containers and services",
		Long: "Print the logs of a module's containers and services from every node that runs it. If there are\n" +
			"several sources, each line is prefixed with its node and resource.\n\n" + exitHelp,
		Example: "  mesh logs shop --since 10m\n  mesh logs shop/server --node n1 -f",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if tail < 0 || since < 0 {
				return usageError("--tail and --since must not be negative")
			}
			if follow && !cmd.Flags().Changed("timeout") {
				a.timeout = 365 * 24 * time.Hour // effectively no timeout: follow the logs until interrupted
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				in := api.ResourceLogsIn{Target: a.parseResourceTarget(args[0], node), Tail: tail}
				if since > 0 {
					in.Since = time.Now().Add(-since).UTC()
				}
				return a.printLogs(ctx, client, in, follow)
			})
		},
	}
	addSingleNodeFlag(cmd, &node, "show only logs from this node")
	cmd.Flags().IntVar(&tail, "tail", 100, "number of recent lines to show per container or service; 0 shows as many as the response size limit allows")
	cmd.Flags().DurationVar(&since, "since", 0, "show only lines logged within this period before now, such as 10m")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "stream new lines until interrupted")
	return cmd
}

// logPrinter merges the logs of several resources into one stream.
type logPrinter struct {
	*app
	mu     sync.Mutex
	prefix bool // prefix each line with its node and resource
	failed int
}

// printLogs prints each node's logs as they arrive, so an unreachable host does not delay the others.
func (a *app) printLogs(ctx context.Context, client *apiclient.Client, in api.ResourceLogsIn, follow bool) error {
	submitted, err := api.ResourceLogs.Do(ctx, client, in)
	if err != nil {
		return err
	}
	if a.output == "json" && !follow {
		out := api.CommandsOut{Commands: []api.Command{}}
		err := a.awaitCommands(ctx, client, submitted, func(c api.Command) { out.Commands = append(out.Commands, c) })
		return errors.Join(a.printResult(out, nil), err)
	}
	printer := &logPrinter{app: a, prefix: len(submitted.Commands) > 1}
	following, ctx := errgroup.WithContext(ctx)
	following.Go(func() error {
		return a.awaitCommands(ctx, client, submitted, func(c api.Command) {
			var log command.LogsOut
			if err := decodeCommandResult(c, &log); err != nil {
				c.State, c.Message = command.StateFailed, err.Error()
			}
			if !printer.prefix { // no data race: prefix is false only with a single node, whose follower goroutine starts below
				printer.prefix = len(log.Resources) > 1
			}
			cursors := printer.printNodeLogs(c, log)
			if follow && c.State == command.StateSucceeded {
				following.Go(func() error {
					in := in
					in.Node = c.Node
					return printer.followNodeLogs(ctx, client, in, cursors)
				})
			}
		})
	})
	if err := following.Wait(); err != nil {
		return err
	}
	switch printer.failed {
	case 0:
		return nil
	case len(submitted.Commands):
		return silentExit(exitFailed)
	}
	return silentExit(exitPartly)
}

// followNodeLogs streams one node's logs, resuming each resource's log from its position in cursors.
func (p *logPrinter) followNodeLogs(ctx context.Context, client *apiclient.Client, in api.ResourceLogsIn, cursors command.Cursors) error {
	in.Wait = followWaitSeconds
	for {
		in.Cursors = map[string]map[string]string{in.Node: cursors}
		var submitted api.CommandsOut
		err := p.retryWhileUnavailable(ctx, func() (err error) {
			submitted, err = api.ResourceLogs.Do(ctx, client, in)
			return err
		})
		if err != nil {
			return err
		}
		err = p.awaitCommands(ctx, client, submitted, func(c api.Command) {
			var out command.LogsOut
			if len(c.Result) > 0 && json.Unmarshal(c.Result, &out) == nil {
				cursors = p.printNodeLogs(c, out)
			}
		})
		if err != nil {
			return err
		}
	}
}

// logLine is one line of the output of mesh logs -f -o json.
type logLine struct {
	Node     string `json:"node"`
	Resource string `json:"resource"`
	Text     string `json:"text"`
}

// printNodeLogs prints one node's response and returns the cursors to resume from.
func (p *logPrinter) printNodeLogs(c api.Command, out command.LogsOut) command.Cursors {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := commandError(c); err != nil {
		p.failed++
		p.printError(err.Error())
	}
	cursors := command.Cursors{}
	for _, log := range out.Resources {
		cursors[log.Resource] = log.Cursor
		where := c.Node + " " + log.Resource
		if log.Note != "" {
			p.printError(where + ": " + log.Note)
		}
		if log.Cut {
			p.printError(where + ": earlier lines were omitted because of the response size limit")
		}
		for line := range strings.Lines(log.Text) {
			switch {
			case p.output == "json":
				_ = json.NewEncoder(p.stdout).Encode(logLine{c.Node, log.Resource, strings.TrimSuffix(line, "\n")})
			case p.prefix:
				fmt.Fprint(p.stdout, where+" | "+line)
			default:
				fmt.Fprint(p.stdout, line)
			}
		}
	}
	return cursors
}
