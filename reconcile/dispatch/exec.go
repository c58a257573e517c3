package dispatch

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// maxExecSeconds limits the run time of a command in a container.
const maxExecSeconds = 600

func enqueueContainerExec(ctx context.Context, c *extension.MethodContext, in api.ResourceExecIn) (api.CommandsOut, error) {
	if len(in.Command) == 0 || in.Command[0] == "" {
		return api.CommandsOut{}, &api.Error{Code: api.CodeInvalidInput, Message: "no command was given", Remedy: "mesh exec MODULE -- COMMAND"}
	}
	node, resource, err := FindContainer(ctx, c.Tx, in.Target)
	if err != nil {
		return api.CommandsOut{}, err
	}
	module, id, _ := strings.Cut(resource, "/")
	target := api.Target{Module: module, Resource: id, Node: node, Within: in.Within}
	seconds := in.Seconds
	if seconds <= 0 || seconds > maxExecSeconds {
		seconds = maxExecSeconds
	}
	out, err := enqueueCommandsForTarget(ctx, c, command.Exec, target, findTargetResources, func(api.NodeResources) any {
		return command.ExecIn{Resource: resource, Command: in.Command, Input: in.Input, Seconds: seconds}
	})
	if err != nil {
		return out, err
	}
	return out, publishCommandEvent(ctx, c, "resource.exec", target, in.Command[0][:min(len(in.Command[0]), 200)])
}

// FindContainer returns the node and resource ID of the only container that matches t. If there are none or several,
// the error tells the user what to choose.
func FindContainer(ctx context.Context, q extension.Queryer, t api.Target) (node, resource string, err error) {
	found, err := findTargetResources(ctx, q, t)
	if err != nil {
		return "", "", err
	}
	return selectSingleContainer(found)
}

// FindResource is like [FindContainer], but also accepts a service if no container matches.
func FindResource(ctx context.Context, q extension.Queryer, t api.Target) (string, api.RunningResource, error) {
	found, err := findTargetResources(ctx, q, t)
	if err != nil {
		return "", api.RunningResource{}, err
	}
	kind := schema.TypeContainer
	if len(resourcesOfType(found[0], kind)) == 0 {
		kind = schema.TypeService
	}
	node, id, err := selectSingleResource(found, kind)
	return node, api.RunningResource{ID: id, Type: kind}, err
}

// selectSingleContainer returns the only container among the matched resources, or an error if there are none
// or several.
func selectSingleContainer(matches []api.NodeResources) (node, resource string, err error) {
	if len(resourcesOfType(matches[0], schema.TypeContainer)) == 0 {
		return "", "", &api.Error{
			Code:    api.CodeUnsupported,
			Message: matches[0].Resources[0].ID + " is a service: exec works only in containers",
			Remedy:  "log in to " + matches[0].Node,
		}
	}
	return selectSingleResource(matches, schema.TypeContainer)
}

func resourcesOfType(n api.NodeResources, kind string) []api.RunningResource {
	return slices.DeleteFunc(slices.Clone(n.Resources), func(r api.RunningResource) bool { return r.Type != kind })
}

// selectSingleResource returns the only matched resource of a type, of which the first node must have at least one.
func selectSingleResource(matches []api.NodeResources, kind string) (node, resource string, err error) {
	candidates := resourcesOfType(matches[0], kind)
	module, _, _ := strings.Cut(candidates[0].ID, "/")
	switch {
	case len(matches) > 1:
		var nodes []string
		for _, n := range matches {
			nodes = append(nodes, n.Node)
		}
		return "", "", &api.Error{
			Code: api.CodeInvalidInput, Message: module + " runs on " + strings.Join(nodes, ", "), Remedy: "choose one: --node " + nodes[0],
		}
	case len(candidates) == 1:
		return matches[0].Node, candidates[0].ID, nil
	}
	return "", "", &api.Error{
		Code: api.CodeInvalidInput, Message: fmt.Sprintf("%s has %d %ss", module, len(candidates), kind),
		Remedy: "choose one: " + strings.Join(resourceIDs(candidates), ", or "),
	}
}

// markFailedIfOutputTruncated marks an exec command as failed if it exited with 0 but its output was
// truncated, so that no client treats it as a success.
func markFailedIfOutputTruncated(c *api.Command) {
	var out command.ExecOut
	if c.Kind == command.Exec.Name && c.State == command.StateSucceeded && json.Unmarshal(c.Result, &out) == nil && out.Cut && out.ExitCode == 0 {
		c.State, c.Reason, c.Message = command.StateFailed, command.Failed, out.Truncation()
	}
}
