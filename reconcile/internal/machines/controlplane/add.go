package controlplane

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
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
	if node.Schema == 0 {
		return nil, &api.Error{Code: api.CodeUnsupported, Message: "the host on " + name + " has not reported yet", Remedy: "mesh node show " + name}
	}
	if node.HostOutdated {
		return nil, compose.HostOutdatedError(name)
	}
	if err := requireSharedStorage(ctx, c.Tx, name); err != nil {
		return nil, err
	}
	secrets, err := keys.controllerKeys(node.Address)
	if err != nil {
		return nil, err
	}
	if err := config.give(ctx, c.Tx, name, append(secrets, keys.logins()...)); err != nil {
		return nil, err
	}
	if err := config.IssueRegistry(ctx, c.Context, c.Tx, name); err != nil {
		return nil, err
	}
	assignments := make([]api.Assignment, len(modules))
	for i, module := range modules {
		if assignments[i], err = assignmentFor(ctx, c.Tx, module, node); err != nil {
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
	if err != nil {
		return err
	}
	for _, a := range registries {
		if a.Node == node && a.Settings["storage"] != external.RegistrySettings()["storage"] {
			return &api.Error{
				Code: api.CodeConflict, Message: node + " runs a registry that stores its content on the node",
				Remedy: "mesh unassign registry --node " + node,
			}
		}
	}
	return nil
}

// assignmentFor returns the node's assignment of a module or, if it has none, a copy of a member's.
func assignmentFor(ctx context.Context, q inventory.Queryer, module string, node compose.Node) (api.Assignment, error) {
	existing, err := inventory.AssignmentsTo(ctx, q, module)
	if err != nil {
		return api.Assignment{}, err
	}
	if i := slices.IndexFunc(existing, func(a api.Assignment) bool { return a.Node == node.Name }); i >= 0 {
		return existing[i], nil
	}
	members, err := inventory.AssignmentsTo(ctx, q, controllerModule)
	if err != nil {
		return api.Assignment{}, err
	}
	onMember := func(a api.Assignment) bool {
		return slices.ContainsFunc(members, func(member api.Assignment) bool { return member.Node == a.Node })
	}
	a := api.Assignment{Module: module, Node: node.Name, Origin: inventory.OriginGenesis, Settings: map[string]string{}}
	if i := slices.IndexFunc(existing, onMember); i >= 0 {
		model := existing[i]
		member, err := readNode(ctx, q, model.Node)
		if err != nil {
			return a, err
		}
		a.Origin, a.At, a.RolledBack = model.Origin, model.At, model.RolledBack
		a.Settings = portableSettings(model.Settings, member.Address, node.Address)
	}
	if module == inventory.RegistryModule {
		maps.Copy(a.Settings, external.RegistrySettings())
	}
	return a, nil
}

// portableSettings adapts the settings of the machine at one address for the machine at another.
func portableSettings(settings map[string]string, from, to string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, settings)
	delete(out, "engine-socket")
	if port, ok := strings.CutPrefix(out["hooks"], from+":"); ok {
		out["hooks"] = to + ":" + port
	}
	// The first machine serves the Go modules that came with the installer. Go skips a failing proxy only before
	// "|", and ignores entries after "direct" or "off", so that machine becomes the last proxy to try.
	if local, others, ok := strings.Cut(out["go-proxy"], ","); ok && strings.Contains(local, "://"+from+":") {
		proxies := strings.FieldsFunc(others, func(r rune) bool { return r == ',' || r == '|' })
		end := slices.IndexFunc(proxies, func(proxy string) bool { return proxy == "direct" || proxy == "off" })
		if end < 0 {
			end = len(proxies)
		}
		out["go-proxy"] = strings.Join(slices.Insert(proxies, end, local), "|")
	}
	return out
}
