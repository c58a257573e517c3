package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

// ParseResourceTarget parses MODULE[/RESOURCE].
func ParseResourceTarget(a *cli.App, name, node string) api.Target {
	module, resource, _ := strings.Cut(name, "/")
	return api.Target{Module: module, Resource: resource, Node: node, Within: int(a.Timeout / time.Second)}
}

// AwaitCommands waits for hosts to finish the submitted commands, and calls onDone for each finished command.
// If a host is unreachable, it prints a warning and keeps waiting. If ctx is done, it cancels the commands
// that have not started.
func AwaitCommands(ctx context.Context, a *cli.App, client *apiclient.Client, submitted api.CommandsOut, onDone func(api.Command)) error {
	return AwaitCommandsUntil(ctx, a, client, submitted, onDone, func([]api.Command) bool { return false })
}

// AwaitCommandsUntil is like AwaitCommands, but also times out when giveUp returns true for the commands' states.
func AwaitCommandsUntil(
	ctx context.Context, a *cli.App, client *apiclient.Client, submitted api.CommandsOut, onDone func(api.Command), giveUp func([]api.Command) bool,
) error {
	var ids []string
	for _, c := range submitted.Commands {
		ids = append(ids, c.ID)
	}
	printedNotes, done := map[string]bool{}, map[string]bool{}
	for out := submitted; ; {
		for _, c := range out.Commands {
			if c.Ended && !done[c.ID] {
				done[c.ID] = true
				onDone(c)
			}
			if c.Note != "" && !printedNotes[c.ID+c.Note] {
				printedNotes[c.ID+c.Note] = true
				a.PrintError("waiting for "+c.Node+": "+c.Note, "mesh node ls shows its last heartbeat")
			}
		}
		if len(done) == len(ids) {
			return nil
		}
		var err error
		gaveUp := giveUp(out.Commands)
		if !gaveUp {
			err = a.RetryWhileUnavailable(ctx, func() (err error) {
				out, err = api.CommandWatch.Do(ctx, client, api.CommandWatchIn{IDs: ids, Known: out.Known})
				return err
			})
		}
		if err == nil && len(out.Commands) < len(ids) {
			err = errors.New("the controller no longer has a record of the command sent to the node")
		}
		if gaveUp || ctx.Err() != nil {
			cancelCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
			defer cancel()
			_, _ = api.CommandCancel.Do(cancelCtx, client, api.CommandRef{IDs: ids}) // ignore the error: commands expire if not cancelled
		}
		if gaveUp || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return &cli.ExitError{
				Code: cli.ExitTimeout, Message: "timed out waiting for " + formatNodesWithPendingCommands(submitted.Commands, done),
				Hints: []string{"mesh node ls shows each node's last heartbeat"},
			}
		}
		if err != nil {
			return err
		}
	}
}

func formatNodesWithPendingCommands(commands []api.Command, done map[string]bool) string {
	var nodes []string
	for _, c := range commands {
		if !done[c.ID] {
			nodes = append(nodes, c.Node)
		}
	}
	return strings.Join(slices.Compact(nodes), ", ")
}

// DecodeCommandResult decodes the host's result, if there is one.
func DecodeCommandResult(c api.Command, into any) error {
	if len(c.Result) == 0 {
		return nil
	}
	if err := json.Unmarshal(c.Result, into); err != nil {
		return fmt.Errorf("decode the command result from node %s: %w", c.Node, err)
	}
	return nil
}

// CommandError returns the command's failure, or nil if it succeeded.
func CommandError(c api.Command) error {
	if c.State == command.StateSucceeded {
		return nil
	}
	failed := &cli.ExitError{Code: cli.ExitFailed, Message: c.Node + ": " + cmp.Or(c.Message, c.State)}
	if c.Reason == command.TimedOut || c.Reason == command.Expired {
		failed.Code = cli.ExitTimeout
	}
	return failed
}
