package releases

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/schema"
)

// planner lists the steps that take the nodes from their last pushed states to a release's targets.
type planner struct {
	*release
	meshFacts
	cache     *nodeCache
	last      map[string]delivery.Pushed // see [release.relevantPart]
	declared  map[string]versions        // by module; only for the release's own, and those with release jobs
	switching map[replica]bool           // running replicas that get another database
	databases replicaDatabases

	steps    []step
	lateJobs []step           // release jobs that follow the whole nodes; see lacksLoginUntilPushed
	prepared map[replica]bool // replicas whose providers have been planned
	migrated map[string]bool  // modules whose release jobs have been planned
}

type replica struct{ Module, Node string }

// newPlanner reads everything that planning needs, including the facts if they are nil. It drops the targets of nodes that have left the mesh.
func newPlanner(ctx context.Context, q extension.Queryer, r *release, cache *nodeCache, facts *meshFacts) (p *planner, err error) {
	targets := sortedKeys(r.Targets)
	if facts == nil {
		if facts, err = readMeshFacts(ctx, q, targets); err != nil {
			return nil, err
		}
	}
	p = &planner{
		release: r, meshFacts: *facts, cache: cache, last: make(map[string]delivery.Pushed, len(targets)), declared: map[string]versions{},
		switching: map[replica]bool{}, prepared: map[replica]bool{}, migrated: map[string]bool{},
	}
	for _, module := range r.Part.Providers { // their own releases run their jobs
		p.migrated[module] = true
	}
	if err := cache.loadDeclarations(ctx, q, targets); err != nil {
		return nil, err
	}
	if p.declared[r.Module], err = declaredVersions(ctx, q, r.Module); err != nil {
		return nil, err
	}
	for node, t := range r.Targets {
		if last, exists := cache.declarations[node]; exists {
			p.last[node] = r.relevantPart(last, t)
		} else {
			p.last[node] = delivery.Pushed{State: splice.Empty(node)}
			delete(r.Targets, node)
		}
		if err := p.readJobInputs(ctx, q, p.last[node].State, t.state()); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// relevantPart returns a node's last push. For a release of a push, which may be one of thousands, it leaves out the resources of
// unrelated modules.
func (r *release) relevantPart(last delivery.CompactPushed, t target) delivery.Pushed {
	part := last.Select(append(sortedKeys(t.state().Modules), r.Module, dbcluster.Module)...)
	if !r.isPart() || claimsMore(part.State, t.state().Resources) {
		return last.Expand()
	}
	return part
}

// readJobInputs reads the facts that decide whether a node's release jobs are due.
func (p *planner) readJobInputs(ctx context.Context, q extension.Queryer, last, next splice.State) (err error) {
	for _, resource := range next.Resources {
		if module := schema.ModuleOf(resource.ID); resource.When == schema.WhenRelease && p.declared[module] == nil {
			if p.declared[module], err = declaredVersions(ctx, q, module); err != nil {
				return err
			}
		}
	}
	changes, err := secrets.DatabaseChanges(ctx, q, &last.Declaration, &next.Declaration)
	for _, change := range changes {
		p.switching[replica{Module: change.Module, Node: next.Node}] = last.Has(change.Module)
	}
	return err
}

func (p *planner) reachable(node string) bool {
	return p.last[node].Report.Node != "" && !slices.Contains(p.unreachable, node)
}

// outcome returns a node's result for the last pushed version of a module, or "" if there is none yet.
func (p *planner) outcome(module, node string) string {
	if !p.WithData && p.unchanged.StillApplied(p.last[node], module) { // for a restore or move, a node confirms its whole declaration
		return api.NodeApplied
	}
	outcome, _ := p.cache.nodes[node].LastOutcome(module)
	return outcome
}

func (p *planner) plan() {
	p.prepare(p.Module, p.replicas(p.Module))
	p.planReplicas()
	p.steps = append(p.steps, p.lateJobs...)
	p.planRevocations()
	p.requireMajority()
}

// replicas returns the nodes to which the release deploys a module: new ones first, so that capacity never drops,
// and unreachable ones last.
func (p *planner) replicas(module string) []string {
	var added, updated, unreachable []string
	for _, node := range sortedKeys(p.Targets) {
		switch t := p.Targets[node]; {
		case !t.changes(module) || !t.state().Has(module):
		case !p.reachable(node):
			unreachable = append(unreachable, node)
		case p.last[node].Has(module):
			updated = append(updated, node)
		default:
			added = append(added, node)
		}
	}
	if p.isPart() && len(updated) > manyNodes {
		scatter(updated)
	}
	if p.provesVersion() && !p.isCluster(module) {
		p.preferBusy(module, updated)
	}
	return slices.Concat(added, updated, unreachable)
}

func (p *planner) differs(module, node string) bool {
	return !splice.SameModule(p.last[node].State, p.Targets[node].state(), module)
}

func (p *planner) outdated(module string, replicas []string) []string {
	return slices.DeleteFunc(slices.Clone(replicas), func(node string) bool { return !p.differs(module, node) })
}

// prepare plans what must precede a module on the given nodes: its providers, then its release jobs. A whole node
// gets the release's module together with the providers on that node, which the host applies first.
func (p *planner) prepare(module string, replicas []string) {
	due := p.dueJobs(module, p.outdated(module, replicas))
	if len(due) > 0 && p.Part.Whole && p.lacksLoginUntilPushed(module, due[0].Node) {
		for i := range due {
			due[i].Late = true
		}
		p.lateJobs, due = append(p.lateJobs, due...), nil
	}
	consumers := map[string]map[string][]string{} // by the provider's module and node
	for _, node := range replicas {
		if p.isStoppedAfterRestore(module, node) {
			continue
		}
		alone := module != p.Module || !p.Targets[node].Whole
		for _, used := range p.Targets[node].Providers[module] {
			if alone || len(due) > 0 || used.Node != node {
				if consumers[used.Module] == nil {
					consumers[used.Module] = map[string][]string{}
				}
				consumers[used.Module][used.Node] = append(consumers[used.Module][used.Node], node)
			}
		}
	}
	for _, name := range sortedKeys(consumers) {
		p.planProvider(name, module, consumers[name], len(due) > 0)
	}
	p.steps = append(p.steps, due...)
}

// isStoppedAfterRestore reports whether the first push to a node of a restored mesh leaves a replica stopped. It needs no login, which
// its provider would refuse if the database was lost.
func (p *planner) isStoppedAfterRestore(module, node string) bool {
	last := p.last[node]
	return last.Restored && slices.Contains(p.stopped, module) && last.Modules[module] == p.Targets[node].state().Modules[module]
}

// lacksLoginUntilPushed reports whether a module's job on a node needs a provider that may lack its login, and that cannot
// be given it alone: the controller no longer knows what the provider's node runs, because the mesh was restored.
func (p *planner) lacksLoginUntilPushed(module, node string) bool {
	return slices.ContainsFunc(p.Targets[node].Providers[module], func(used provider) bool {
		last := p.last[used.Node]
		mayDiffer := last.Report.Seen > last.Generation || len(p.newGrants(used.Node, used.Module, module, []string{node})) > 0
		return last.Restored && used.Grants && mayDiffer
	})
}

// pushSkipsProvider reports whether a push leaves a provider on one of its nodes as it is.
func (p *planner) pushSkipsProvider(module, node string, required bool) bool {
	last := p.last[node]
	if !p.Targets[node].state().Has(module) || (last.Restored && p.Part.Whole) {
		return true
	}
	return !required && (last.Suspended != "" || !p.reachable(node))
}

// planProvider plans the steps that make a provider ready for a consumer. replicas maps the provider's nodes to
// those of the consumer. Unless a release job needs the provider, a push does not start it unasked, and one of whole nodes
// does not await it if it is unreachable.
func (p *planner) planProvider(module, consumer string, replicas map[string][]string, forJob bool) {
	required := forJob || !p.Part.Whole
	var steps []step
	var installed []string
	needed := false
	for _, node := range sortedKeys(replicas) {
		t, last := p.Targets[node], p.last[node]
		if (p.isPart() && p.pushSkipsProvider(module, node, required)) || p.skipsNewMember(module, node) {
			continue
		}
		s := newStep(api.StepProvider, node, module)
		s.Optional = !required || !slices.ContainsFunc(replicas[node], p.reachable)
		updated := t.updates(module) && p.differs(module, node)
		missing := (forJob || !p.isPart()) && !last.Has(module)
		s.Install = updated || missing
		s.Grants = p.newGrants(node, module, consumer, replicas[node])
		if key := (replica{Module: module, Node: node}); s.Install && !p.prepared[key] {
			p.prepared[key], installed = true, append(installed, node)
		}
		hasGrants := len(t.state().Grants(func(g schema.GrantID) bool { return g.Provider == module })) > 0 // saves decoding the report
		refused := hasGrants && last.Report.RefusedGrants(module)[consumer] != ""
		awaitsOutcome := required && p.outcome(module, node) == ""
		unsettled := (refused || awaitsOutcome) && p.reachable(node) && len(p.outdated(consumer, replicas[node])) > 0
		s.Generations = consumer == p.Module && !t.changes(consumer) && !splice.SameDataGeneration(last.State, t.state(), consumer)
		needsGrants := last.Has(module) && (len(s.Grants) > 0 || unsettled || s.Generations)
		needed = needed || s.Install || needsGrants
		if s.Install || needsGrants || (last.Has(module) && p.isCluster(module)) { // a majority of all members must confirm
			steps = append(steps, s)
		}
	}
	if !needed {
		return
	}
	if len(installed) > 0 {
		p.prepare(module, installed)
	}
	for _, s := range steps {
		p.addOrMerge(s)
	}
}

func (p *planner) addOrMerge(s step) {
	for i := range p.steps {
		if earlier := &p.steps[i]; earlier.Kind == s.Kind && earlier.Node == s.Node && earlier.Module == s.Module {
			earlier.Grants, earlier.Generations = append(earlier.Grants, s.Grants...), earlier.Generations || s.Generations
			earlier.Install, earlier.Optional = earlier.Install || s.Install, earlier.Optional && s.Optional
			return
		}
	}
	p.steps = append(p.steps, s)
}

// newGrants returns the grants for a consumer's replicas that a provider has not received.
func (p *planner) newGrants(node, module, consumer string, replicas []string) []string {
	state := p.Targets[node].state()
	superseded := schema.SupersededGrants(state.Resources)
	grants := state.Grants(func(g schema.GrantID) bool {
		return g.Provider == module && g.Consumer == consumer && slices.Contains(replicas, g.Node)
	})
	return slices.DeleteFunc(grants, func(id string) bool { return superseded[id] || splice.SameResource(p.last[node].State, state, id) })
}

// dueJobs returns the steps for a module's release jobs, if one of the replicas gets a version that is new to the
// mesh, or another database. If the replicas have different databases, the jobs run for each.
func (p *planner) dueJobs(module string, replicas []string) []step {
	skipsOwnJobs := module == p.Module && p.Kind != api.ReleaseDeploy
	if p.migrated[module] || skipsOwnJobs {
		return nil
	}
	replicas = slices.DeleteFunc(replicas, func(node string) bool {
		return !p.isNewVersion(module, node) && !p.switching[replica{Module: module, Node: node}]
	})
	if len(replicas) == 0 {
		return nil
	}
	var steps []step
	for _, group := range p.databases.group(module, replicas) {
		// Prefer a node that runs the module, because the job may need its volumes.
		node := group[max(0, slices.IndexFunc(group, func(node string) bool { return p.reachable(node) && p.last[node].Has(module) }))]
		for _, job := range jobs.ReleaseJobs(module, p.Targets[node].state().Resources) {
			s := newStep(api.StepJob, node, module)
			s.Job = job
			steps = append(steps, s)
		}
	}
	p.migrated[module] = true
	return steps
}

// isNewVersion reports whether a node gets a manifest, or only new settings, that no node with its database has. The
// later waves of a push get neither.
func (p *planner) isNewVersion(module, node string) bool {
	state := p.Targets[node].state()
	version := state.Version(module)
	onlySettings := p.last[node].Modules[module] == version.Manifest
	for otherNode, other := range p.declared[module] {
		if p.databases.differ(module, node, otherNode) {
			continue
		}
		if other.Manifest == version.Manifest && (!onlySettings || other.Digest() == version.Digest()) {
			return false
		}
	}
	return rollbackPin(state, module) == nil
}

func (p *planner) planReplicas() {
	replicas, first := p.replicas(p.Module), len(p.steps)
	for _, node := range replicas {
		// A restore or move must learn of every replica that has not confirmed its state.
		unconfirmed := p.outcome(p.Module, node) != api.NodeApplied && (p.reachable(node) || p.WithData)
		if p.differs(p.Module, node) || unconfirmed {
			s := newStep(api.StepReplica, node, p.Module)
			s.Install = true
			// A replica that is down does not stop the release, provided that another one proves the version.
			s.Optional = !p.reachable(node) && (p.reachable(replicas[0]) || p.WithData)
			p.steps = append(p.steps, s)
		}
	}
	for _, node := range sortedKeys(p.Targets) {
		if t := p.Targets[node]; t.changes(p.Module) && !t.state().Has(p.Module) && p.last[node].Has(p.Module) {
			s := newStep(api.StepRemove, node, p.Module)
			s.Optional = true
			p.steps = append(p.steps, s)
		}
	}
	if p.isCluster(p.Module) {
		p.orderMembers(p.steps[first:])
	}
	if p.isPart() {
		p.arrangePart(p.steps[first:])
	}
}

func (p *planner) planRevocations() {
	first := len(p.steps)
	for _, node := range sortedKeys(p.Targets) {
		last := p.last[node]
		awaitsPushAfterRestore := last.Restored && !p.Targets[node].Whole
		if last.Suspended != "" || awaitsPushAfterRestore {
			continue
		}
		for _, id := range p.unusedGrants(node) {
			if g, _ := schema.ParseGrantID(id); p.reachable(g.Node) && slices.Contains(p.runningJobs[g.Node], g.Consumer) {
				p.Warnings = distinct(append(p.Warnings, fmt.Sprintf(
					"the login of %s on %s stays valid because a job is using it; revoke it afterwards with mesh push %s", g.Consumer, g.Node, node)))
				continue
			}
			s := newStep(api.StepRevoke, node, schema.ModuleOf(id))
			s.Grants, s.Optional = []string{id}, true
			p.addOrMerge(s)
		}
	}
	// The steps of one provider run together.
	slices.SortStableFunc(p.steps[first:], func(a, b step) int { return strings.Compare(a.Module, b.Module) })
}

// unusedGrants returns the grants on a node that no replica uses once the release is complete.
func (p *planner) unusedGrants(node string) []string {
	state := p.Targets[node].state()
	superseded := schema.SupersededGrants(state.Resources)
	return p.last[node].Grants(func(g schema.GrantID) bool {
		t := p.Targets[g.Node]
		// After a restore or move, no replica may write to the old database, not even one that is unreachable.
		if p.WithData && g.Consumer == p.Module && !slices.Contains(t.Providers[p.Module], provider{Module: g.Provider, Node: node, Grants: true}) {
			return true
		}
		updatesConsumer := t.changes(g.Consumer)
		keepsLogin := t.state().Has(g.Consumer) && !p.reachable(g.Node) // an unreachable replica may still use its old one
		if !updatesConsumer || keepsLogin {
			return false
		}
		_, composed := state.Resource(g.String())
		leavesWithNode := p.Targets[node].Whole
		return (!composed && !leavesWithNode) || superseded[g.String()]
	})
}
