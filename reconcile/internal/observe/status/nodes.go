package status

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

func nodeOverview(ctx context.Context, c *extension.MethodContext, in api.NodeOverviewIn) (api.NodeOverviewOut, error) {
	out := api.NodeOverviewOut{Totals: map[string]int{}}
	nodes, err := delivery.Observe(ctx, c.Tx, delivery.NodeFilter{Scope: c.Scope}, c.Clock.Now())
	if err != nil {
		return api.NodeOverviewOut{}, err
	}
	search := newSearch(in.Search)
	var troubled, others []*api.NodeSummary
	for _, node := range nodes {
		if !search.matches(func() []string { return nodeSearchText(node.Node) }) {
			continue
		}
		if out.Totals[node.State]++; in.State != "" && in.State != node.State {
			continue
		}
		summary := &api.NodeSummary{Node: node.Node, Agent: node.Report.Agent, Problem: nodeProblem(node.Node)}
		if summary.Problem != "" {
			troubled = append(troubled, summary)
		} else {
			others = append(others, summary)
		}
	}
	out.Total, out.Nodes = len(troubled)+len(others), pageOf(slices.Concat(troubled, others), in.Page)
	return out, nil
}

func nodeSearchText(node api.Node) []string {
	text := []string{node.Name, node.Address, node.State}
	for key, value := range node.Labels {
		text = append(text, key+"="+value)
	}
	for _, module := range node.Modules {
		text = append(text, module.Module)
	}
	return text
}

// nodeProblem returns one line that explains why a node needs attention, or "".
func nodeProblem(node api.Node) string {
	for _, reason := range node.Reasons {
		switch reason.Code {
		case delivery.Silent:
			return "unreachable; " + reason.Message
		case delivery.Cloned, delivery.NeverHeard:
			return reason.Message
		}
	}
	if api.ApplyFailed(node.State) {
		cause, _, _ := strings.Cut(node.Cause, "\n")
		return strings.TrimSuffix("the last push failed: "+cause, ": ")
	}
	for _, module := range node.Modules {
		if module.State == api.NodeModuleFailing {
			return module.Module + " is failing"
		}
	}
	return ""
}

func (s *statusService) listResources(ctx context.Context, c *extension.MethodContext, in api.ResourceListIn) (api.ResourceListOut, error) {
	filter := delivery.NodeFilter{Names: listOf(in.Node), Modules: listOf(in.Module), Scope: c.Scope}
	now := c.Clock.Now()
	nodes, err := delivery.Observe(ctx, c.Tx, filter, now)
	if err == nil && len(nodes) == 0 {
		err = s.checkNamesExist(ctx, c.Tx, in)
	}
	if err != nil {
		return api.ResourceListOut{}, err
	}
	out := api.ResourceListOut{Resources: reportedResources(nodes, in, now)}
	if in.Module != "" {
		stopped, err := inventory.Stopped(ctx, c.Tx)
		if err != nil {
			return out, err
		}
		out.Stopped = slices.Contains(stopped, in.Module)
	}
	digests := make([]string, len(out.Resources))
	for i, resource := range out.Resources {
		digests[i] = resource.Manifest
	}
	manifests, err := inventory.Documents(ctx, c.Tx, distinctNonEmpty(digests))
	if err != nil {
		return out, err
	}
	addCommits(out.Resources, manifests)
	var hashes []string
	for _, resource := range out.Resources {
		hashes = append(hashes, resource.Commit)
	}
	out.Commits, err = builds.Commits(ctx, c.Tx, distinctNonEmpty(hashes))
	return out, err
}

// listOf returns a filter that matches only name, or all names if it is empty.
func listOf(name string) []string {
	if name == "" {
		return nil
	}
	return []string{name}
}

// checkNamesExist tells a misspelt name from a module or node that runs nothing.
func (s *statusService) checkNamesExist(ctx context.Context, q extension.Queryer, in api.ResourceListIn) error {
	if in.Module != "" {
		if modules, err := s.Builds.StatusesOf(ctx, q, []string{in.Module}); err != nil || len(modules) == 0 {
			return cmp.Or(err, unknownModuleError(in.Module))
		}
	}
	if in.Node != "" {
		return inventory.RequireNode(ctx, q, in.Node)
	}
	return nil
}

// reportedResources returns the nodes' resources that match the filter's module and types.
func reportedResources(nodes []delivery.ObservedNode, filter api.ResourceListIn, now time.Time) []api.DeployedResource {
	resources := []api.DeployedResource{}
	for _, node := range nodes {
		faults := node.Report.Faults()
		for _, status := range node.Report.Resources {
			module := schema.ModuleOf(status.ID)
			if (filter.Module != "" && filter.Module != module) || (!filter.All && !isWorkload(status)) {
				continue
			}
			resource := api.DeployedResource{
				ResourceStatus: status, Module: module, Node: node.Name, Unreachable: isUnreachable(node.Node, now), Fault: faults[status.ID],
			}
			if on := node.On(module); on != nil {
				resource.Manifest = on.Running
			}
			resources = append(resources, resource)
		}
	}
	slices.SortFunc(resources, func(a, b api.DeployedResource) int {
		return cmp.Or(strings.Compare(a.Module, b.Module), strings.Compare(a.Node, b.Node), strings.Compare(a.ID, b.ID))
	})
	return resources
}

func addCommits(resources []api.DeployedResource, manifests map[string]schema.Manifest) {
	for i := range resources {
		resources[i].Commit = manifests[resources[i].Manifest].Source.Commit
	}
}
