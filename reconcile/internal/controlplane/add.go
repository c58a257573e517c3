package controlplane

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/external"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// add makes nodes members of the control plane. A node that is a member already keeps its settings and gets
// new secrets, as it must after a rejoin or a restore.
func (config Config) add(ctx context.Context, c *extension.MethodContext, in api.ControlPlaneIn) (out api.ControlPlane, err error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return out, err
	}
	keys, err := config.readKeys(ctx, c.Tx)
	if err != nil {
		return out, err
	}
	var assignments []api.Assignment
	for _, name := range in.Nodes {
		added, err := config.prepareNode(ctx, c, keys, name)
		if err != nil {
			return out, err
		}
		assignments = append(assignments, added...)
	}
	if _, err := inventory.ChangeAssignments(ctx, c.Context, c.Tx, assignments, nil); err != nil {
		return out, err
	}
	if out, err = list(ctx, c.Tx); err != nil {
		return out, err
	}
	if err := config.announce(ctx, c, out.Members); err != nil {
		return out, err
	}
	for _, name := range in.Nodes { // last, because a broker account cannot be rolled back
		if err := config.IssueBuilder(ctx, c.Context, c.Tx, name); err != nil {
			return out, err
		}
	}
	return out, nil
}

// prepareNode gives a node the secrets of the controller, catalogue and registry, and returns its assignments.
func (config Config) prepareNode(ctx context.Context, c *extension.MethodContext, keys meshKeys, name string) ([]api.Assignment, error) {
	node, err := readNode(ctx, c.Tx, name)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(node.Capabilities, schema.CapabilityFailover) {
		return nil, &api.Error{
			Code: api.CodeUnsupported, Message: "the host on " + name + " has not reported yet, or is too old to fail over",
			Remedy: "check mesh node show " + name + ", and upgrade its host",
		}
	}
	if err := requireSharedStorage(ctx, c.Tx, name); err != nil {
		return nil, err
	}
	values, err := keys.secretsFor(node.Address)
	if err != nil {
		return nil, err
	}
	for _, s := range values {
		if err := config.Secrets.Give(ctx, c.Tx, name, s.module, s.name, s.value); err != nil {
			return nil, err
		}
	}
	if err := config.IssueRegistry(ctx, c.Context, c.Tx, name); err != nil {
		return nil, err
	}
	assignments := make([]api.Assignment, len(modules))
	for i, module := range modules {
		if assignments[i], err = assignmentFor(ctx, c.Tx, module, name); err != nil {
			return nil, err
		}
	}
	return assignments, nil
}

func readNode(ctx context.Context, q inventory.Queryer, name string) (compose.Node, error) {
	mesh, err := inventory.MeshOf(ctx, q, name)
	if err != nil {
		return compose.Node{}, err
	}
	i := slices.IndexFunc(mesh.Nodes, func(n compose.Node) bool { return n.Name == name })
	if i < 0 {
		return compose.Node{}, api.NoNode(name)
	}
	return mesh.Nodes[i], nil
}

// requireSharedStorage refuses to turn a registry with content of its own into one that serves the bucket.
func requireSharedStorage(ctx context.Context, q inventory.Queryer, node string) error {
	registries, err := inventory.AssignmentsTo(ctx, q, inventory.RegistryModule)
	for _, a := range registries {
		if a.Node == node && a.Settings["storage"] != external.RegistrySettings()["storage"] {
			return &api.Error{
				Code: api.CodeConflict, Message: node + " runs a registry that stores its content on the node",
				Remedy: "mesh unassign registry --node " + node,
			}
		}
	}
	return err
}

// assignmentFor returns the node's assignment of a module. If it has none, it returns a copy of a member's,
// without the settings that are specific to that member's machine.
func assignmentFor(ctx context.Context, q inventory.Queryer, module, node string) (api.Assignment, error) {
	existing, err := inventory.AssignmentsTo(ctx, q, module)
	if err != nil {
		return api.Assignment{}, err
	}
	members, err := inventory.AssignmentsTo(ctx, q, controllerModule)
	if err != nil {
		return api.Assignment{}, err
	}
	if i := slices.IndexFunc(existing, func(a api.Assignment) bool { return a.Node == node }); i >= 0 {
		return existing[i], nil
	}
	onMember := func(a api.Assignment) bool {
		return slices.ContainsFunc(members, func(member api.Assignment) bool { return member.Node == a.Node })
	}
	a := api.Assignment{Module: module, Node: node, Origin: inventory.OriginGenesis, Settings: map[string]string{}}
	if i := slices.IndexFunc(existing, onMember); i >= 0 {
		a.Origin, a.At, a.RolledBack = existing[i].Origin, existing[i].At, existing[i].RolledBack
		maps.Copy(a.Settings, existing[i].Settings)
	}
	delete(a.Settings, "engine-socket")
	if hooks := a.Settings["hooks"]; hooks != "" && !strings.HasPrefix(hooks, "127.") {
		a.Settings["hooks"] = hooks[max(0, strings.LastIndex(hooks, ":")):] // the same port, on every address
	}
	if module == inventory.RegistryModule {
		maps.Copy(a.Settings, external.RegistrySettings())
	}
	return a, nil
}
