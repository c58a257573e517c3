package releases

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// readFacts completes facts. It reads only what the planner can need for this release.
func (p *planned) readFacts(ctx context.Context, q extension.Queryer, cache *nodeCache, facts *plan.Facts) (err error) {
	if err := p.readJobFacts(ctx, q, facts); err != nil {
		return err
	}
	if p.Part.Whole { // it is not checked
		return nil
	}
	if err := p.readStorageFacts(ctx, q, facts); err != nil {
		return err
	}
	if facts.PendingDatabases, err = p.readPendingDatabases(ctx, q); err != nil {
		return err
	}
	if facts.CutOff, err = p.readCutOff(ctx, q, cache); err != nil {
		return err
	}
	if err := p.findStrandedConsumers(ctx, q); err != nil {
		return err
	}
	facts.Consumers = p.Consumers
	return readSentVersions(ctx, q, facts, p.Consumers...)
}

func readSentVersions(ctx context.Context, q extension.Queryer, facts *plan.Facts, modules ...string) (err error) {
	for _, module := range modules {
		if facts.Sent[module] != nil {
			continue
		}
		if facts.Sent[module], err = delivery.SentVersions(ctx, q, module); err != nil {
			return err
		}
	}
	return nil
}

// readJobFacts reads what decides whether release jobs are due.
func (p *planned) readJobFacts(ctx context.Context, q extension.Queryer, facts *plan.Facts) (err error) {
	facts.Switching = map[plan.Replica]bool{}
	var hasOwnJobs bool
	for node, t := range p.Targets {
		modules := slices.DeleteFunc(t.State.Modules(), func(module string) bool { return !plan.HasReleaseJobs(t.State, module) })
		if len(modules) == 0 {
			continue
		}
		hasOwnJobs = hasOwnJobs || slices.Contains(modules, p.Module)
		if err := readSentVersions(ctx, q, facts, modules...); err != nil {
			return err
		}
		last := p.Nodes[node]
		changes, err := secrets.DatabaseChanges(ctx, q, onlyResources(last.Set, modules...), onlyResources(t.State, modules...))
		if err != nil {
			return err
		}
		for _, change := range changes {
			facts.Switching[plan.Replica{Module: change.Module, Node: node}] = last.Has(change.Module)
		}
	}
	if hasOwnJobs && p.Kind == api.ReleaseDeploy {
		facts.Databases, err = readDatabases(ctx, q, p.Module)
	}
	return err
}

// onlyResources returns a declaration with nothing but the resources of some modules.
func onlyResources(s parts.Set, modules ...string) *schema.Declaration {
	d := &schema.Declaration{Node: s.Node}
	for _, module := range modules {
		d.Resources = append(d.Resources, s.ResourcesOf(module)...)
	}
	return d
}

// readDatabases returns [plan.Facts.Databases].
func readDatabases(ctx context.Context, q extension.Queryer, module string) (map[string]string, error) {
	several, err := secrets.UsesSeveralDatabases(ctx, q, module)
	if err != nil {
		return nil, err
	}
	if !several {
		return nil, nil
	}
	mesh, err := inventory.MeshOfDependencies(ctx, q)
	if err != nil {
		return nil, err
	}
	databases := map[string]string{}
	for _, node := range mesh.Nodes {
		for _, placed := range compose.Resolve(mesh, node.Name).Modules {
			if placed.Assignment.Module != module {
				continue
			}
			for _, provision := range sortedKeys(placed.Bindings) {
				if b := placed.Bindings[provision]; b.Grants != "" {
					databases[node.Name] += fmt.Sprintln(b.Module, b.Node, b.Access.Database)
				}
			}
		}
	}
	return databases, nil
}

func (p *planned) readPendingDatabases(ctx context.Context, q extension.Queryer) (byNode map[string]string, err error) {
	byNode = map[string]string{}
	for node, t := range p.Targets {
		if p.Kind != api.ReleaseScale || !t.State.Has(p.Module) || p.Nodes[node].Has(p.Module) {
			continue
		}
		if byNode[node], err = secrets.PendingDatabase(ctx, q, *onlyResources(t.State, p.Module), p.Module); err != nil {
			return nil, err
		}
	}
	return byNode, nil
}

// readStorageFacts reads the manifests, and what decides whether the release would leave data behind or share it.
func (p *planned) readStorageFacts(ctx context.Context, q extension.Queryer, facts *plan.Facts) (err error) {
	digests := []string{p.Manifest}
	next := map[plan.Replica]string{}
	for node, t := range p.Targets {
		if t.Changes(p.Module) && t.State.Has(p.Module) {
			next[plan.Replica{Module: p.Module, Node: node}] = t.State.Manifest(p.Module)
			digests = append(digests, t.State.Manifest(p.Module), p.Nodes[node].Manifest(p.Module))
		}
	}
	digests = slices.DeleteFunc(distinct(digests), func(digest string) bool { return digest == "" })
	if facts.Manifests, err = inventory.Documents(ctx, q, digests); err != nil {
		return err
	}
	changes, err := delivery.ReadVolumeChanges(ctx, q, p.Nodes, next)
	if err != nil {
		return err
	}
	facts.Volumes = map[string]plan.VolumeChange{}
	for _, c := range changes {
		facts.Volumes[c.Node] = c
	}
	hasVolumes := func(node string) bool { return len(plan.ReportedVolumes(p.Nodes[node].Report, p.Module)) > 0 }
	if p.Counts != nil || slices.ContainsFunc(sortedKeys(p.Targets), hasVolumes) {
		if facts.Paths, err = inventory.ReadPaths(ctx, q, p.Module); err != nil {
			return err
		}
	}
	return p.readCounts(ctx, q, facts)
}

func (p *planned) readCounts(ctx context.Context, q extension.Queryer, facts *plan.Facts) (err error) {
	if facts.Counts, err = inventory.Counts(ctx, q, p.Module); err != nil {
		return err
	}
	if len(facts.Counts.Copies) == 0 {
		return nil
	}
	images, err := inventory.ImageFacts(ctx, q, []string{p.Manifest})
	if err != nil {
		return err
	}
	facts.Images = images[p.Manifest]
	facts.IsPreview, err = inventory.IsPreview(ctx, q, p.Module)
	return err
}

// readCutOff returns the unreachable nodes that fell silent during the module's deploys since its last successful one.
func (p *planned) readCutOff(ctx context.Context, q extension.Queryer, cache *nodeCache) ([]plan.CutOff, error) {
	if len(p.Unreachable) == 0 {
		return nil, nil
	}
	all, err := store.Value[[]plan.CutOff](ctx, q, "list the nodes that fell silent during releases of "+p.Module, `
SELECT jsonb_agg(jsonb_build_object('node', s->'node', 'generation', s->'generation', 'version', versions->'after'->(s->>'node')))
FROM mesh.releases, jsonb_path_query(status, '$.steps[*] ? (@.kind == "replica" && @.state == "failed")') s
WHERE module = $1 AND status->>'kind' = 'deploy' AND s->'fault'->>'reason' = $2 AND s->>'node' = ANY($3) AND id > (
  SELECT coalesce(max(id), 0) FROM mesh.releases WHERE module = $1 AND status @> '{"kind": "deploy", "state": "succeeded"}')`,
		p.Module, schema.FaultNodeLost, p.Unreachable)
	if err != nil {
		return nil, err
	}
	var nodes []string
	for _, c := range all {
		nodes = append(nodes, c.Node)
	}
	return all, cache.load(ctx, q, nodes)
}
