package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// meshState holds the modules and nodes by name.
type meshState struct {
	modules map[string]api.ModuleStatus
	nodes   map[string]api.Node
}

func readMeshState(ctx context.Context, caller api.Caller) (meshState, error) {
	s := meshState{modules: map[string]api.ModuleStatus{}, nodes: map[string]api.Node{}}
	modules, err := api.ModuleList.Do(ctx, caller, api.None{})
	if err != nil {
		return s, fmt.Errorf("list the modules: %w", err)
	}
	for _, module := range modules.Modules {
		s.modules[module.Module] = module
	}
	nodes, err := api.NodeList.Do(ctx, caller, api.None{})
	if err != nil {
		return s, fmt.Errorf("list the nodes: %w", err)
	}
	for _, node := range nodes.Nodes {
		s.nodes[node.Name] = node
	}
	return s, nil
}

func canPush(node api.Node) bool {
	return node.Suspended == "" && node.State != api.NodeSilent && node.State != api.NodeNeverHeard
}

// nodesOf returns the nodes of the first module, then the further nodes of the second, and so on.
func (s meshState) nodesOf(modules ...string) (nodes []string) {
	for _, module := range modules {
		for _, node := range s.modules[module].Nodes {
			if !slices.Contains(nodes, node) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}

func (s meshState) reachableNodesOf(modules ...string) []string {
	return slices.DeleteFunc(s.nodesOf(modules...), func(node string) bool { return !canPush(s.nodes[node]) })
}

// nodesToGiveHost includes unreachable nodes, which find the deploy when they return. A suspended node would block that deploy, and
// one that has never reported has no known platform.
func (s meshState) nodesToGiveHost() (nodes []string) {
	for _, name := range slices.Sorted(maps.Keys(s.nodes)) {
		node := s.nodes[name]
		if node.Suspended == "" && node.State != api.NodeNeverHeard && !slices.Contains(s.modules[host].Nodes, name) {
			nodes = append(nodes, name)
		}
	}
	return nodes
}

// isInterrupted reports whether an upgrade has replaced the controller, but not yet every reachable host.
func (s meshState) isInterrupted() bool {
	return slices.ContainsFunc(s.reachableNodesOf(host), s.isOutdated)
}

func (s meshState) isOutdated(node string) bool {
	return slices.ContainsFunc(s.nodes[node].Reasons, func(r api.Reason) bool { return r.Code == api.ReasonHostOutdated })
}

// runsOwn reports whether a module is assigned, and follows Mesh's source.
func (s meshState) runsOwn(module string) bool {
	m := s.modules[module]
	return len(m.Nodes) > 0 && m.Repository == s.modules[controller].Repository && m.Suspended == ""
}

// otherModules returns Mesh's modules that the mesh has built, apart from those that each upgrade deploys. It omits those of
// virtual and physical machines, which an operator replaces on request.
func (s meshState) otherModules() (assigned, unused []string) {
	for _, name := range slices.Sorted(maps.Keys(s.modules)) {
		switch m := s.modules[name]; {
		case m.Repository != s.modules[controller].Repository || m.Digest == "" || m.Suspended != "":
		case ownmodules.BuiltOnRequest(name), name == host, ownmodules.ControlPlane.Includes(name):
		case len(m.Nodes) == 0:
			unused = append(unused, name)
		case name != ingress:
			assigned = append(assigned, name)
		}
	}
	return assigned, unused
}

// checkReady refuses what would stop the upgrade midway.
func (s meshState) checkReady(ctx context.Context, caller api.Caller) error {
	modules := slices.DeleteFunc(slices.Clone(upgraded), func(module string) bool { return module == ingress && !s.runsOwn(ingress) })
	for _, name := range s.nodesOf(modules...) {
		if s.nodes[name].Suspended != "" {
			return fmt.Errorf("node %s is suspended; run mesh node resume %[1]s", name)
		}
	}
	for _, module := range []string{catalogue, controller, builder} {
		if nodes := s.nodesOf(module); len(nodes) > 0 && len(s.reachableNodesOf(module)) == 0 {
			return fmt.Errorf("no node of the module %s is reachable; see mesh node show %s", module, nodes[0])
		}
	}
	nodes := s.nodesOf(modules...)
	plan, err := api.DeliveryPlan.Do(ctx, caller, api.PlanIn{Nodes: nodes})
	if err != nil {
		return fmt.Errorf("plan the push: %w", err)
	}
	for _, node := range plan.Nodes {
		for _, module := range modules {
			if _, pinned := node.Pins[module]; pinned {
				return fmt.Errorf("%s is pinned on %s; unpin it with mesh assign %[1]s --node %[2]s --latest", module, node.Node)
			}
		}
	}
	return nil
}

// pendingModules returns the modules that a push would change or hold back. A retry of a resource changes nothing.
func pendingModules(plan api.NodePlan) (modules []string) {
	for _, change := range plan.Changes {
		if change.Type != "section" && change.Action != "retry" {
			modules = append(modules, schema.ModuleOf(change.Resource))
		}
	}
	for _, blocked := range plan.Blocked {
		modules = append(modules, blocked.Module)
	}
	return modules
}
