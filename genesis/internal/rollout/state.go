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
	hosts   []string // the nodes whose host can be upgraded now
}

func readMeshState(ctx context.Context, caller api.Caller, installationNode string) (meshState, error) {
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
		if canPush(node) && (node.Name == installationNode || slices.Contains(s.modules[host].Nodes, node.Name)) {
			s.hosts = append(s.hosts, node.Name)
		}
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

// otherModules returns Mesh's modules beyond the control plane and the host that the mesh has built. It omits those of
// virtual and physical machines, which an operator replaces on request.
func (s meshState) otherModules() (assigned, unused []string) {
	for _, name := range slices.Sorted(maps.Keys(s.modules)) {
		switch m := s.modules[name]; {
		case m.Repository != s.modules[controller].Repository || m.Digest == "" || m.Suspended != "":
		case slices.Contains(upgraded, name) || ownmodules.BuiltOnRequest(name):
		case len(m.Nodes) > 0:
			assigned = append(assigned, name)
		default:
			unused = append(unused, name)
		}
	}
	return assigned, unused
}

// checkReady requires the whole control plane to be available, because the upgrade stops one of its nodes at a time.
func (s meshState) checkReady(ctx context.Context, caller api.Caller) error {
	nodes := s.nodesOf(controlPlane...)
	for _, name := range nodes {
		if !canPush(s.nodes[name]) {
			return fmt.Errorf("the control plane's node %s is unreachable or suspended; see mesh node show %[1]s", name)
		}
	}
	for _, name := range s.nodesOf(host) {
		if s.nodes[name].Suspended != "" { // the deploy would be refused
			return fmt.Errorf("node %s is suspended; run mesh node resume %[1]s", name)
		}
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(append(nodes, s.hosts...))))
	plan, err := api.DeliveryPlan.Do(ctx, caller, api.PlanIn{Nodes: nodes})
	if err != nil {
		return fmt.Errorf("plan the push: %w", err)
	}
	for _, node := range plan.Nodes {
		for _, module := range upgraded {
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
