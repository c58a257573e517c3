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
	// wholeNodes is the reason why the upgrade must push nodes. It is empty if the upgrade can deploy single modules.
	wholeNodes string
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
	s.wholeNodes, err = s.whyPushWholeNodes(ctx, caller)
	return s, err
}

// CanDeploy reports whether the controller is new enough for this release's mesh deploy.
func CanDeploy(ctx context.Context, caller api.Caller) (bool, error) {
	_, err := api.OperationList.Do(ctx, caller, api.OperationListIn{Limit: 1})
	if isMissingMethod(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("list the operations: %w", err)
	}
	return true, nil
}

func (s meshState) whyPushWholeNodes(ctx context.Context, caller api.Caller) (string, error) {
	canDeploy, err := CanDeploy(ctx, caller)
	if err != nil {
		return "", err
	}
	if !canDeploy {
		return "the controller is too old for this release's mesh deploy", nil
	}
	for _, node := range s.nodesOf(host) {
		if s.nodes[node].Suspended != "" { // a deploy of host would be refused
			return "node " + node + " is suspended", nil
		}
	}
	return "", nil
}

// isMissingMethod is for calls that name no object. It ignores the error's reason, which the first releases lack.
func isMissingMethod(err error) bool {
	return api.HasCode(err, api.CodeNotFound)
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
// If it must push whole nodes, it also refuses their pending changes to other modules, which a push would apply.
// With all, it returns those of Mesh's own modules instead, which an interrupted upgrade may have left.
func (s meshState) checkReady(ctx context.Context, caller api.Caller, all bool) (deployFirst []string, _ error) {
	own, _ := s.otherModules()
	nodes := s.nodesOf(controlPlane...)
	for _, name := range nodes {
		if !canPush(s.nodes[name]) {
			return nil, fmt.Errorf("the control plane's node %s is unreachable or suspended; see mesh node show %[1]s", name)
		}
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(append(nodes, s.hosts...))))
	plan, err := api.DeliveryPlan.Do(ctx, caller, api.PlanIn{Nodes: nodes})
	if err != nil {
		return nil, fmt.Errorf("plan the push: %w", err)
	}
	var pending []string
	for _, node := range plan.Nodes {
		for _, module := range upgraded {
			if _, pinned := node.Pins[module]; pinned {
				return nil, fmt.Errorf("%s is pinned on %s; unpin it with mesh assign %[1]s --node %[2]s --latest", module, node.Node)
			}
		}
		if s.wholeNodes == "" {
			continue
		}
		for _, module := range pendingModules(node) {
			if all && slices.Contains(own, module) {
				deployFirst = append(deployFirst, module)
			} else if !slices.Contains(upgraded, module) {
				pending = append(pending, module+" on "+node.Node)
			}
		}
	}
	if len(pending) > 0 {
		return nil, fmt.Errorf("%s, so the upgrade would also push the pending changes to %s; review them with mesh plan, and push or undo them first",
			s.wholeNodes, abbreviate(pending))
	}
	return slices.Compact(slices.Sorted(slices.Values(deployFirst))), nil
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
