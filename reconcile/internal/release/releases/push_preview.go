package releases

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// previewedPush stands for the ID of a push that is only planned.
const previewedPush = -1

// PlanModules implements [delivery.Releaser]. Providers precede their consumers.
func (s *service) PlanModules(ctx context.Context, c *extension.MethodContext, in api.PushIn, nodes []delivery.Reviewed) ([]api.ReleasePlan, error) {
	scopes, err := c.Scopes(ctx, api.ReleasePreview.Action)
	if err != nil {
		return nil, err
	}
	scope := scopes[api.ReleasePreview.Action]
	d, err := divide(ctx, c.Store, in, nodes, c.Caller.Name)
	if err != nil {
		return nil, err
	}
	modules := slices.DeleteFunc(sortedKeys(d.parts), func(module string) bool { return !scope.Module(module) })
	slices.SortStableFunc(modules, func(a, b string) int { return len(d.parts[a].Part.Providers) - len(d.parts[b].Part.Providers) })
	cache := d.newCache()
	facts, err := readMeshFacts(ctx, c.Store, sortedKeys(d.nodes))
	if err != nil {
		return nil, err
	}
	var plans []api.ReleasePlan
	for _, module := range modules {
		r := d.parts[module]
		delete(d.parts, module) // its plan needs much less memory
		r.Push = previewedPush
		if d.rewired != "" && !in.Whole {
			r.Warnings = append(r.Warnings, "all replicas change at once, because the control plane's connection to "+d.rewired+" may change")
		}
		if len(r.Part.Partners) > 0 && !scope.Limited {
			r.Warnings = append(r.Warnings, "it succeeds or fails together with "+strings.Join(r.Part.Partners, ", ")+
				", because an address, host name, port, path or claim changes for both; requests to that can fail until the new version is healthy")
		}
		plan, err := s.previewPart(ctx, c.Store, r, cache, facts)
		if refused := refusal(err); refused != "" {
			plan = api.ReleasePlan{Module: module, Kind: r.Kind, Blocked: []api.Blocked{{Module: module, Reason: nodeNotReady, Message: refused}}}
		} else if err != nil {
			return nil, err
		}
		for _, warning := range describeStranded(scope, module, r.Consumers) {
			plan.Warnings = append(plan.Warnings, api.PlanWarning{Module: module, Message: warning})
		}
		limitPlan(scope, &plan)
		plans = append(plans, plan)
	}
	return plans, nil
}

func (s *service) previewPart(ctx context.Context, q extension.Queryer, r *release, cache *nodeCache, facts *meshFacts) (plan api.ReleasePlan, _ error) {
	p, err := newPlanner(ctx, q, r, cache, facts)
	if err != nil {
		return plan, err
	}
	blocked, err := p.planModule(ctx, q)
	if err != nil {
		return plan, err
	}
	if len(blocked) == 0 {
		if err := p.planPoints(ctx, q, s.points); err != nil {
			return plan, err
		}
		if err := p.warnOfWrittenFiles(ctx, q); err != nil {
			return plan, err
		}
	}
	p.numberGroups()
	return p.describe(ctx, q, blocked)
}

// warnOfWrittenFiles predicts the result of the release's scans from the nodes' reports, which can lack the latest files.
func (p *planner) warnOfWrittenFiles(ctx context.Context, q extension.Queryer) error {
	reported := func(s step) bool { return len(written.ReportOf(p.last[s.Node].Report).Paths) > 0 }
	if !p.stopsForData() || ownmodules.Has(p.Module) || !slices.ContainsFunc(p.steps, reported) {
		return nil
	}
	known, err := inventory.ReadPaths(ctx, q, p.Module)
	if err != nil {
		return err
	}
	var found []api.WrittenPath
	for _, node := range sortedKeys(p.Targets) {
		if p.Targets[node].changes(p.Module) {
			found = append(found, reportedData(known, node, p.replacedContainers(node))...)
		}
	}
	found, err = p.undecidedData(ctx, q, known, found)
	if err != nil {
		return err
	}
	if len(found) > 0 {
		p.Warnings = append(p.Warnings,
			p.Module+" will be held back, because the push would delete data outside volumes\n    "+strings.Join(compose.DescribeWritten(found), "\n    "))
	}
	return nil
}

// numberGroups gives all adjacent steps of one kind that run together the same batch, which a plan shows on one line.
func (p *planner) numberGroups() {
	planned := slices.Clone(p.steps)
	batch := 0
	for i, s := range planned {
		if i == 0 || s.Kind != planned[i-1].Kind || !s.runsWith(planned[i-1]) {
			batch++
		}
		p.steps[i].Batch = batch
	}
}
