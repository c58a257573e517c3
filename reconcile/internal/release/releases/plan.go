package releases

import (
	"context"
	"maps"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// planned is a release with the result of [plan.Release]. Its steps have not been stored yet.
type planned struct {
	*release
	plan.Mesh
	steps     []step
	planSteps []plan.Step // as the planner has listed them
	replicas  []string    // see [plan.Result.Replicas]
	blocked   []api.Blocked
}

// planRelease reads the facts about a drafted release, and plans it. The releases of a push share mesh; others pass nil. It drops the
// targets of nodes that have left the mesh.
func planRelease(ctx context.Context, q extension.Queryer, r *release, cache *nodeCache, mesh *plan.Mesh) (_ *planned, err error) {
	if mesh == nil {
		if mesh, err = readMesh(ctx, q); err != nil {
			return nil, err
		}
	}
	p := &planned{release: r, Mesh: *mesh}
	p.Nodes = cache.nodes
	sent, err := delivery.SentVersions(ctx, q, r.Module)
	if err != nil {
		return nil, err
	}
	if err := cache.load(ctx, q, append(sortedKeys(r.Targets), sortedKeys(sent)...)); err != nil {
		return nil, err
	}
	maps.DeleteFunc(r.Targets, func(node string, _ plan.Target) bool { return !p.Nodes[node].Exists() })
	p.recordVersions(sortedKeys(sent))
	facts := plan.Facts{Sent: map[string]parts.Versions{r.Module: sent}}
	if err := p.readFacts(ctx, q, cache, &facts); err != nil {
		return nil, err
	}
	request := r.request()
	request.WaitsForHold = r.findHold(p.Holds) != nil
	result, err := plan.Release(*request, facts, &p.Mesh)
	if err != nil {
		return nil, err
	}
	for _, s := range result.Steps {
		p.steps = append(p.steps, step{Step: s})
	}
	p.planSteps = result.Steps
	p.replicas = result.Replicas
	p.blocked = result.Blocked
	r.Warnings = distinct(append(r.Warnings, result.Warnings...))
	return p, nil
}

func readMesh(ctx context.Context, q extension.Queryer) (*plan.Mesh, error) {
	mesh, err := delivery.ReadMesh(ctx, q)
	if err != nil {
		return nil, err
	}
	mesh.RunningJobs, err = jobs.ActiveModules(ctx, q)
	return &mesh, err
}

// recordVersions notes the module's versions before and after the release. replicas lists the nodes that were last sent it.
func (p *planned) recordVersions(replicas []string) {
	before := parts.Versions{}
	for _, node := range replicas {
		before[node] = p.Nodes[node].Deployed(p.Module).Version(p.Module)
	}
	p.lastSucceeded(before)
	after := maps.Clone(before)
	for node, t := range p.Targets {
		if t.Changes(p.Module) {
			after[node] = t.State.Version(p.Module)
		}
	}
	maps.DeleteFunc(after, func(_ string, v parts.Version) bool { return v.Manifest == "" })
	p.versions = versionChange{Before: before, After: after}
	var changed []string
	if p.isPart() { // most replicas may be outside the push
		changed = sortedKeys(p.request().TargetVersions())
	}
	p.Previous = before.Pick(changed...).Manifest
	p.Manifest = after.Pick(changed...).Manifest
}
