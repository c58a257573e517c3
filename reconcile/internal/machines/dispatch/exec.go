package dispatch

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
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
	declared, err := DeclaredResource(ctx, c.Tx, node, resource)
	if err != nil {
		return api.CommandsOut{}, err
	}
	args := in.Command
	if config, _ := vm.ConfigOf(declared); config.Agent {
		args = vm.ExecCommand("", args)
	}
	module, id, _ := strings.Cut(resource, "/")
	target := api.Target{Module: module, Resource: id, Node: node, Within: in.Within}
	seconds := in.Seconds
	if seconds <= 0 || seconds > maxExecSeconds {
		seconds = maxExecSeconds
	}
	out, err := enqueueCommandsForTarget(ctx, c, command.Exec, target, findTargetResources, func(api.NodeResources) any {
		return command.ExecIn{Resource: resource, Command: args, Input: in.Input, Seconds: seconds}
	})
	if err != nil {
		return out, err
	}
	return out, publishCommandEvent(ctx, c, "resource.exec", target, in.Command[0][:min(len(in.Command[0]), 200)])
}

// FindContainer returns the node and resource ID of the only container that matches t, or of the main one.
// Otherwise the error tells the user what to choose.
func FindContainer(ctx context.Context, q extension.Queryer, t api.Target) (node, resource string, err error) {
	found, err := findPreferredResources(ctx, q, t)
	if err != nil {
		return "", "", err
	}
	return selectSingleContainer(found)
}

// DeclaredResource returns a resource of a node's last pushed declaration, or the zero value if it has none with that ID.
func DeclaredResource(ctx context.Context, q extension.Queryer, node, id string) (resource schema.Resource, _ error) {
	return store.Value[schema.Resource](ctx, q, "read the definition of "+id+" on "+node, `
SELECT coalesce((SELECT r FROM (SELECT body FROM mesh.declarations WHERE node = $1 ORDER BY epoch DESC, generation DESC LIMIT 1) d,
  jsonb_array_elements(d.body->'resources') r WHERE r->>'id' = $2 LIMIT 1), '{}')`, node, id)
}

// FindResource is like [FindContainer], but also accepts a service if no container matches.
func FindResource(ctx context.Context, q extension.Queryer, t api.Target) (string, api.RunningResource, error) {
	found, err := findPreferredResources(ctx, q, t)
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

// findPreferredResources narrows the resources on a single node to the module's main container: the only one that has a route, or is
// named server and has a port. A port alone would select the database of a Compose project. Of several copies, it is the first.
func findPreferredResources(ctx context.Context, q extension.Queryer, t api.Target) ([]api.NodeResources, error) {
	found, err := findTargetResources(ctx, q, t)
	if err != nil {
		return nil, err
	}
	if !copies.IsAdded(t.Resource) {
		found[0].Resources = slices.DeleteFunc(found[0].Resources, func(r api.RunningResource) bool { return copies.IsAdded(r.ID) })
	}
	containers := resourcesOfType(found[0], schema.TypeContainer)
	if len(found) > 1 || len(containers) < 2 {
		return found, nil
	}
	serving, err := store.Value[[]string](ctx, q, "find the main container of "+t.Module, `
SELECT array_agg(r->>'id') FROM (SELECT body FROM mesh.declarations WHERE node = $1 ORDER BY epoch DESC, generation DESC LIMIT 1) d,
  jsonb_array_elements(d.body->'resources') r
WHERE r->>'id' = ANY($2) AND r->'labels'->$3::text IS NULL
  AND (r->'routes'->0 IS NOT NULL OR (r->>'id' LIKE '%/server' AND r->'ports'->0 IS NOT NULL))`,
		found[0].Node, resourceIDs(containers), schema.LabelCopyOf)
	if err != nil {
		return nil, err
	}
	if len(serving) == 1 {
		found[0].Resources = slices.DeleteFunc(containers, func(r api.RunningResource) bool { return r.ID != serving[0] })
	}
	return found, nil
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
