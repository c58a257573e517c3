package dispatch

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// defaultStartTimeout is how long a command waits for a host to start it, unless the caller sets a limit.
const defaultStartTimeout = 15 * time.Minute

// batchStartTimeout is how long a batch waits for approval and for hosts to start its commands.
const batchStartTimeout = 24 * time.Hour

func commandStartDeadline(c *extension.MethodContext, timeoutSeconds int) time.Time {
	wait := time.Duration(timeoutSeconds) * time.Second
	if timeoutSeconds <= 0 {
		wait = defaultStartTimeout
	}
	return c.Clock.Now().Add(wait)
}

type resourceFinder func(context.Context, inventory.Queryer, api.Target) ([]api.NodeResources, error)

// enqueueCommandsForTarget enqueues one command for each node that runs the module or resource named by t.
func enqueueCommandsForTarget(
	ctx context.Context, c *extension.MethodContext, kind command.Kind, t api.Target, find resourceFinder, payload func(api.NodeResources) any,
) (api.CommandsOut, error) {
	found, err := find(ctx, c.Tx, t)
	if err != nil {
		return api.CommandsOut{}, err
	}
	payloads := make(map[string]any, len(found))
	for _, node := range found {
		payloads[node.Node] = payload(node)
	}
	return enqueueCommandPerNode(ctx, c, kind, t.Within, payloads)
}

// enqueueCommandPerNode enqueues one command for each entry in payloads, which is keyed by node.
func enqueueCommandPerNode(
	ctx context.Context, c *extension.MethodContext, kind command.Kind, startTimeoutSeconds int, payloads map[string]any,
) (api.CommandsOut, error) {
	ids := make([]string, 0, len(payloads))
	for _, node := range slices.Sorted(maps.Keys(payloads)) {
		id, err := c.Commands.Enqueue(ctx, c.Tx, extension.Command{
			Node: node, Kind: kind.Name, Payload: payloads[node], By: c.Caller.Name, NotAfter: commandStartDeadline(c, startTimeoutSeconds),
		})
		if err != nil {
			return api.CommandsOut{}, err
		}
		ids = append(ids, id)
	}
	return readHostCommandStates(ctx, c.Tx, ids, c.Caller.Name)
}

// nodeCommandHandler returns an API handler that sends a command with an empty payload to one node.
func nodeCommandHandler(kind command.Kind) func(context.Context, *extension.MethodContext, api.NodeCommandIn) (api.CommandsOut, error) {
	return func(ctx context.Context, c *extension.MethodContext, in api.NodeCommandIn) (api.CommandsOut, error) {
		if err := inventory.RequireNode(ctx, c.Tx, in.Node); err != nil {
			return api.CommandsOut{}, err
		}
		return enqueueCommandPerNode(ctx, c, kind, in.Within, map[string]any{in.Node: command.NodeIn{}})
	}
}

func enqueueRestartCommands(ctx context.Context, c *extension.MethodContext, in api.Target) (api.CommandsOut, error) {
	out, err := enqueueCommandsForTarget(ctx, c, command.Restart, in, findTargetResources, func(n api.NodeResources) any {
		return command.RestartIn{Resources: resourceIDs(n.Resources)}
	})
	if err != nil {
		return out, err
	}
	return out, publishCommandEvent(ctx, c, "resource.restart", in, "")
}

// publishCommandEvent publishes an event that records who requested a command and on which target. The event
// omits the command's result. It also omits the arguments of an executed program, which may contain a
// password.
func publishCommandEvent(ctx context.Context, c *extension.MethodContext, event string, t api.Target, program string) error {
	data := map[string]any{"by": c.Caller.Name, "resource": t.Resource, "node": t.Node}
	if program != "" {
		data["program"] = program
	}
	return c.Events.Publish(ctx, c.Tx, extension.Event{Type: event, Subject: extension.Resource{Type: "module", ID: t.Module}, Data: data})
}
