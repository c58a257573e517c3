package status

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// listBehindNodes returns the nodes that are behind, sorted by name. A node outside the caller's scope counts only if
// one of the caller's modules is behind there.
func (s *statusService) listBehindNodes(ctx context.Context, c *extension.MethodContext) ([]api.BehindNode, error) {
	behind, err := s.Delivery.Behind(ctx, c.Store)
	if err != nil || !c.Scope.Limited {
		return behind, err
	}
	behind = slices.DeleteFunc(behind, func(n api.BehindNode) bool { return !c.Scope.Node(n.Node) })
	observed, err := delivery.Observe(ctx, c.Store, delivery.NodeFilter{Scope: c.Scope}, c.Clock.Now())
	if err != nil {
		return nil, err
	}
	for _, node := range observed {
		if limited := explainBehindModules(node); len(limited.Reasons) > 0 && !c.Scope.Node(node.Name) {
			behind = append(behind, limited)
		}
	}
	slices.SortFunc(behind, func(a, b api.BehindNode) int { return strings.Compare(a.Node, b.Node) })
	return behind, nil
}

func explainBehindModules(node delivery.ObservedNode) api.BehindNode {
	out := api.BehindNode{Node: node.Name}
	for _, m := range node.Modules {
		switch {
		case m.Declared != m.Told || slices.Contains(node.Reconfigured, m.Module):
			out.Modules = append(out.Modules, m.Module)
			out.Reasons = append(out.Reasons, api.Reason{Code: delivery.DeclarationChanged, Message: m.Module + " has changes that were not pushed"})
		case node.Applied != node.Pushed && (m.Running != m.Told || m.Outcome != ""):
			out.Reasons = append(out.Reasons, api.Reason{Code: delivery.NotApplied, Message: m.Module + " was pushed and is not applied"})
		}
	}
	return out
}
