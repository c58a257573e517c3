package releases

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// previewedPush stands for the ID of a push that is only planned.
const previewedPush = -1

// previewReleases returns the releases that a push would start. Providers precede their consumers.
func (s *service) previewReleases(
	ctx context.Context, c *extension.MethodContext, in api.PushIn, reviewed review,
) ([]api.ReleasePlan, error) {
	scopes, err := c.Scopes(ctx, api.ReleasePreview.Action)
	if err != nil {
		return nil, err
	}
	scope := scopes[api.ReleasePreview.Action]
	push, drafted, err := reviewed.draftReleases(ctx, c.Store, in, c.Caller.Name)
	if err != nil {
		return nil, err
	}
	modules := slices.DeleteFunc(sortedKeys(drafted), func(module string) bool { return !scope.Module(module) })
	if len(modules) == 0 {
		return nil, nil
	}
	slices.SortStableFunc(modules, func(a, b string) int { return len(drafted[a].Part.Providers) - len(drafted[b].Part.Providers) })
	mesh, err := readMesh(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	for _, module := range modules {
		r := drafted[module]
		r.Push = previewedPush
		if push.Rewired != "" && !in.Whole {
			r.Warnings = append(r.Warnings, "all replicas change at once, because the control plane's connection to "+push.Rewired+" may change")
		}
		if len(r.Part.Partners) > 0 && !scope.Limited {
			r.Warnings = append(r.Warnings, "it succeeds or fails together with "+strings.Join(r.Part.Partners, ", ")+
				", because an address, host name, port, path or claim changes for both; requests to that can fail until the new version is healthy")
		}
	}
	plans := make([]api.ReleasePlan, len(modules))
	workers := min(planConnections(c.Store), len(modules))
	return plans, work.InParallel(workers, workers, func(worker int) (err error) {
		cache := reviewed.newCache()
		for i := worker; i < len(modules); i += workers {
			if plans[i], err = s.previewWithin(ctx, c.Store, scope, drafted[modules[i]], cache, mesh); err != nil {
				return err
			}
		}
		return nil
	})
}

// previewWithin returns the plan of a push's release as a caller may see it. It shows a refusal as the reason to hold the module back.
func (s *service) previewWithin(
	ctx context.Context, q extension.Queryer, scope extension.Scope, r *release, cache *nodeCache, mesh *plan.Mesh,
) (api.ReleasePlan, error) {
	described, err := s.previewPart(ctx, q, r, cache, mesh)
	if refused := refusal(err); refused != "" {
		blocked := api.Blocked{Module: r.Module, Reason: plan.NodeNotReady, Message: refused}
		described = api.ReleasePlan{Module: r.Module, Kind: r.Kind, Blocked: []api.Blocked{blocked}}
	} else if err != nil {
		return api.ReleasePlan{}, err
	}
	for _, warning := range describeStranded(scope, r.Module, r.Consumers) {
		described.Warnings = append(described.Warnings, api.PlanWarning{Module: r.Module, Message: warning})
	}
	limitPlan(scope, &described)
	return described, nil
}

func (s *service) previewPart(
	ctx context.Context, q extension.Queryer, r *release, cache *nodeCache, mesh *plan.Mesh,
) (none api.ReleasePlan, _ error) {
	p, err := planRelease(ctx, q, r, cache, mesh)
	if err != nil {
		return none, err
	}
	if len(p.blocked) == 0 {
		if err := p.planPoints(ctx, q, s.points); err != nil {
			return none, err
		}
		if err := p.warnOfWrittenFiles(ctx, q); err != nil {
			return none, err
		}
	}
	p.numberGroups()
	return p.describe(ctx, q)
}

// warnOfWrittenFiles predicts the result of the release's scans from the nodes' reports, which can lack the latest files.
func (p *planned) warnOfWrittenFiles(ctx context.Context, q extension.Queryer) error {
	reported := func(s step) bool { return len(written.ReportOf(p.Nodes[s.Node].Report).Paths) > 0 }
	if !p.stopsForData() || ownmodules.Has(p.Module) || !slices.ContainsFunc(p.steps, reported) {
		return nil
	}
	known, err := inventory.ReadPaths(ctx, q, p.Module)
	if err != nil {
		return err
	}
	var found []api.WrittenPath
	for _, node := range sortedKeys(p.Targets) {
		if p.Targets[node].Changes(p.Module) {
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
func (p *planned) numberGroups() {
	planned := slices.Clone(p.steps)
	batch := 0
	for i, s := range planned {
		if i == 0 || s.Kind != planned[i-1].Kind || !s.RunsWith(planned[i-1].Step) {
			batch++
		}
		p.steps[i].Batch = batch
	}
}
