package dispatch

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// defaultStartTimeout is how long a command waits for a host to start it, unless the caller sets a limit.
const defaultStartTimeout = 15 * time.Minute

// batchStartTimeout is how long a batch waits for approval and for its hosts.
const batchStartTimeout = 24 * time.Hour

func startDeadline(c *extension.MethodContext, within int) time.Time {
	wait := time.Duration(within) * time.Second
	if within <= 0 {
		wait = defaultStartTimeout
	}
	return c.Clock.Now().Add(wait)
}

// enqueueForTarget enqueues one command for each node that runs the target.
func enqueueForTarget(ctx context.Context, c *extension.MethodContext, kind command.Kind, t api.Target, payload func(api.NodeResources) any) (api.CommandsOut, error) {
	found, err := resolveTarget(ctx, c.Tx, t)
	if err != nil {
		return api.CommandsOut{}, err
	}
	payloads := make(map[string]any, len(found))
	for _, node := range found {
		payloads[node.Node] = payload(node)
	}
	return enqueuePerNode(ctx, c, kind, t.Within, payloads)
}

// enqueuePerNode enqueues one command for each entry in payloads, which is keyed by node.
func enqueuePerNode(ctx context.Context, c *extension.MethodContext, kind command.Kind, within int, payloads map[string]any) (api.CommandsOut, error) {
	ids := make([]string, 0, len(payloads))
	for _, node := range slices.Sorted(maps.Keys(payloads)) {
		id, err := c.Commands.Enqueue(ctx, c.Tx, extension.Command{
			Node: node, Kind: kind.Name, Payload: payloads[node], By: c.Caller.Name, NotAfter: startDeadline(c, within),
		})
		if err != nil {
			return api.CommandsOut{}, err
		}
		ids = append(ids, id)
	}
	return readCommands(ctx, c.Tx, ids, c.Caller.Name)
}

// nodeCommandHandler returns an API handler that sends a command with an empty payload to one node.
func nodeCommandHandler(kind command.Kind) func(context.Context, *extension.MethodContext, api.NodeCommandIn) (api.CommandsOut, error) {
	return func(ctx context.Context, c *extension.MethodContext, in api.NodeCommandIn) (api.CommandsOut, error) {
		if err := inventory.RequireNode(ctx, c.Tx, in.Node); err != nil {
			return api.CommandsOut{}, err
		}
		return enqueuePerNode(ctx, c, kind, in.Within, map[string]any{in.Node: command.NodeIn{}})
	}
}

func handleLogs(ctx context.Context, c *extension.MethodContext, in api.ResourceLogsIn) (api.CommandsOut, error) {
	return enqueueForTarget(ctx, c, command.Logs, in.Target, func(n api.NodeResources) any {
		return command.LogsIn{Resources: resourceIDs(n.Resources), Tail: in.Tail, Since: in.Since, Wait: in.Wait, Cursors: in.Cursors[n.Node]}
	})
}

func handleRestart(ctx context.Context, c *extension.MethodContext, in api.Target) (api.CommandsOut, error) {
	out, err := enqueueForTarget(ctx, c, command.Restart, in, func(n api.NodeResources) any {
		return command.RestartIn{Resources: resourceIDs(n.Resources)}
	})
	if err != nil {
		return out, err
	}
	return out, publishCommandEvent(ctx, c, "resource.restart", in, "")
}

// publishCommandEvent publishes who requested an operation on a target, but not its result. For an exec it
// includes only the program name, because the arguments may contain a password.
func publishCommandEvent(ctx context.Context, c *extension.MethodContext, event string, t api.Target, program string) error {
	data := map[string]any{"by": c.Caller.Name, "resource": t.Resource, "node": t.Node}
	if program != "" {
		data["program"] = program
	}
	return c.Events.Publish(ctx, c.Tx, extension.Event{Type: event, Subject: extension.Resource{Type: "module", ID: t.Module}, Data: data})
}
