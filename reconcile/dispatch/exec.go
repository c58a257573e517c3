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

// longest is for how many seconds a command may run in a container.
const longest = 600

func exec(ctx context.Context, c *extension.MethodContext, in api.ResourceExecIn) (api.CommandsOut, error) {
	if len(in.Command) == 0 || in.Command[0] == "" {
		return api.CommandsOut{}, &api.Error{Code: api.CodeInvalidInput, Message: "no command was given", Remedy: "mesh exec MODULE -- COMMAND"}
	}
	found, err := running(ctx, c.Tx, in.Target)
	if err != nil {
		return api.CommandsOut{}, err
	}
	node, resource, err := oneContainer(found)
	if err != nil {
		return api.CommandsOut{}, err
	}
	module, id, _ := strings.Cut(resource, "/")
	one := api.Target{Module: module, Resource: id, Node: node, Within: in.Within}
	seconds := in.Seconds
	if seconds <= 0 || seconds > longest {
		seconds = longest
	}
	out, err := ask(ctx, c, command.Exec, one, func(api.NodeResources) any {
		return command.ExecIn{Resource: resource, Command: in.Command, Input: in.Input, Seconds: seconds}
	})
	if err != nil {
		return out, err
	}
	return out, tell(ctx, c, "resource.exec", one, in.Command[0][:min(len(in.Command[0]), 200)])
}

// oneContainer refuses what is several, or none.
func oneContainer(found []api.NodeResources) (node, resource string, err error) {
	first := found[0].Resources[0].ID
	module, _, _ := strings.Cut(first, "/")
	containers := slices.DeleteFunc(slices.Clone(found[0].Resources), func(r api.RunningResource) bool { return r.Type != schema.TypeContainer })
	switch {
	case len(containers) == 0:
		return "", "", &api.Error{
			Code:    api.CodeUnsupported,
			Message: first + " is a service: it runs on the machine itself, where the mesh runs no commands",
			Remedy:  "log in to " + found[0].Node,
		}
	case len(found) > 1:
		var nodes []string
		for _, n := range found {
			nodes = append(nodes, n.Node)
		}
		return "", "", &api.Error{Code: api.CodeInvalidInput, Message: module + " runs on " + strings.Join(nodes, ", "), Remedy: "say which: --node " + nodes[0]}
	case len(containers) == 1:
		return found[0].Node, containers[0].ID, nil
	}
	return "", "", &api.Error{
		Code: api.CodeInvalidInput, Message: fmt.Sprintf("%s has %d containers", module, len(containers)),
		Remedy: "say which: " + strings.Join(idsOf(containers), ", or "),
	}
}

// failIfTruncated marks an exec as failed if it exited with 0 and lost output, so that no client treats it as a success.
func failIfTruncated(c *api.Command) {
	var out command.ExecOut
	if c.Kind == command.Exec.Name && c.State == command.StateSucceeded && json.Unmarshal(c.Result, &out) == nil && out.Cut && out.ExitCode == 0 {
		c.State, c.Reason, c.Message = command.StateFailed, command.Failed, out.Truncation()
	}
}
