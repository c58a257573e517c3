package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// replicas returns the nodes to which the release deploys a module: new ones first, so that capacity never drops,
// and unreachable ones last.
func (p *planner) replicas(module string) []string {
	var added, updated, unreachable []string
	for _, node := range sortedKeys(p.Targets) {
		switch t := p.Targets[node]; {
		case !t.Changes(module) || !t.State.Has(module):
		case !p.Reachable(node):
			unreachable = append(unreachable, node)
		case p.Nodes[node].Has(module):
			updated = append(updated, node)
		default:
			added = append(added, node)
		}
	}
	if p.InPush && len(updated) > ManyNodes {
		scatter(updated)
	}
	if p.ProvesVersion() && !p.isCluster(module) {
		p.preferBusy(module, updated)
	}
	return slices.Concat(added, updated, unreachable)
}

func (p *planner) differs(module, node string) bool {
	return !parts.SameModule(p.Nodes[node].Set, p.Targets[node].State, module)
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
	last := p.Nodes[node]
	return last.Restored && slices.Contains(p.Stopped, module) && last.Manifest(module) == p.Targets[node].State.Manifest(module)
}

// lacksLoginUntilPushed reports whether a module's job on a node needs a provider that may lack its login, and that cannot
// be given it alone: the controller no longer knows what the provider's node runs, because the mesh was restored.
func (p *planner) lacksLoginUntilPushed(module, node string) bool {
	return slices.ContainsFunc(p.Targets[node].Providers[module], func(used Provider) bool {
		last := p.Nodes[used.Node]
		mayDiffer := last.Report.Seen > last.Generation || len(p.newGrants(used.Node, used.Module, module, []string{node})) > 0
		return last.Restored && used.Grants && mayDiffer
	})
}

// pushSkipsProvider reports whether a push leaves a provider on one of its nodes as it is.
func (p *planner) pushSkipsProvider(module, node string, required bool) bool {
	last := p.Nodes[node]
	if !p.Targets[node].State.Has(module) || (last.Restored && p.Part.Whole) {
		return true
	}
	return !required && (last.Suspended != "" || !p.Reachable(node))
}

// planProvider plans the steps that make a provider ready for a consumer. replicas maps the provider's nodes to
// those of the consumer. Unless a release job needs the provider, a push does not start it unasked, and one of whole nodes
// does not await it if it is unreachable.
func (p *planner) planProvider(module, consumer string, replicas map[string][]string, forJob bool) {
	required := forJob || !p.Part.Whole
	var steps []Step
	var installed []string
	needed := false
	for _, node := range sortedKeys(replicas) {
		t := p.Targets[node]
		last := p.Nodes[node]
		if (p.InPush && p.pushSkipsProvider(module, node, required)) || p.skipsNewMember(module, node) {
			continue
		}
		s := NewStep(api.StepProvider, node, module)
		s.Optional = !required || !slices.ContainsFunc(replicas[node], p.Reachable)
		updated := t.Updates(module) && p.differs(module, node)
		missing := (forJob || !p.InPush) && !last.Has(module)
		s.Install = updated || missing
		s.Grants = p.newGrants(node, module, consumer, replicas[node])
		if key := (Replica{Module: module, Node: node}); s.Install && !p.prepared[key] {
			p.prepared[key], installed = true, append(installed, node)
		}
		hasGrants := len(t.State.Grants(func(g schema.GrantID) bool { return g.Provider == module })) > 0 // saves decoding the report
		refused := hasGrants && last.Report.RefusedGrants(module)[consumer] != ""
		awaitsOutcome := required && p.outcome(module, node) == ""
		unsettled := (refused || awaitsOutcome) && p.Reachable(node) && len(p.outdated(consumer, replicas[node])) > 0
		s.Generations = consumer == p.Module && !t.Changes(consumer) &&
			!parts.Same(last.Set, t.State, parts.Key{Kind: parts.Data, Name: consumer})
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

func (p *planner) addOrMerge(s Step) {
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
	state := p.Targets[node].State
	superseded := state.SupersededGrants()
	grants := state.Grants(func(g schema.GrantID) bool {
		return g.Provider == module && g.Consumer == consumer && slices.Contains(replicas, g.Node)
	})
	return slices.DeleteFunc(grants, func(id string) bool { return superseded[id] || parts.SameResource(p.Nodes[node].Set, state, id) })
}

// outcome returns a node's result for the last pushed version of a module, or "" if there is none yet.
func (p *planner) outcome(module, node string) string {
	last := p.Nodes[node]
	outcome, _ := last.Outcome(module)
	if outcome == "" && !p.WithData && last.Has(module) && last.Running(module).Outcome == api.NodeApplied {
		return api.NodeApplied // only other modules are unconfirmed, which matters only to a restore or move
	}
	return outcome
}

func (p *planner) planReplicas(replicas []string) {
	first := len(p.steps)
	for _, node := range replicas {
		// A restore or move must learn of every replica that has not confirmed its state.
		unconfirmed := p.outcome(p.Module, node) != api.NodeApplied && (p.Reachable(node) || p.WithData)
		if p.differs(p.Module, node) || unconfirmed {
			s := NewStep(api.StepReplica, node, p.Module)
			s.Install = true
			// A replica that is down does not stop the release, provided that another one proves the version.
			s.Optional = !p.Reachable(node) && (p.Reachable(replicas[0]) || p.WithData)
			p.steps = append(p.steps, s)
		}
	}
	for _, node := range sortedKeys(p.Targets) {
		if t := p.Targets[node]; t.Changes(p.Module) && !t.State.Has(p.Module) && p.Nodes[node].Has(p.Module) {
			s := NewStep(api.StepRemove, node, p.Module)
			s.Optional = true
			p.steps = append(p.steps, s)
		}
	}
	if p.isCluster(p.Module) {
		p.orderMembers(p.steps[first:])
	}
	if p.InPush {
		p.arrangePart(p.steps[first:])
	}
}

func (p *planner) planRevocations() {
	first := len(p.steps)
	for _, node := range sortedKeys(p.Targets) {
		last := p.Nodes[node]
		awaitsPushAfterRestore := last.Restored && !p.Targets[node].Whole
		if last.Suspended != "" || awaitsPushAfterRestore {
			continue
		}
		for _, id := range p.unusedGrants(node) {
			if g, _ := schema.ParseGrantID(id); p.Reachable(g.Node) && slices.Contains(p.RunningJobs[g.Node], g.Consumer) {
				p.warnings = distinct(append(p.warnings, fmt.Sprintf(
					"the login of %s on %s stays valid because a job is using it; revoke it afterwards with mesh push %s", g.Consumer, g.Node, node)))
				continue
			}
			s := NewStep(api.StepRevoke, node, schema.ModuleOf(id))
			s.Grants, s.Optional = []string{id}, true
			p.addOrMerge(s)
		}
	}
	// The steps of one provider run together.
	slices.SortStableFunc(p.steps[first:], func(a, b Step) int { return strings.Compare(a.Module, b.Module) })
}

// unusedGrants returns the grants on a node that no replica uses once the release is complete.
func (p *planner) unusedGrants(node string) []string {
	state := p.Targets[node].State
	superseded := state.SupersededGrants()
	return p.Nodes[node].Grants(func(g schema.GrantID) bool {
		t := p.Targets[g.Node]
		// After a restore or move, no replica may write to the old database, not even one that is unreachable.
		if p.WithData && g.Consumer == p.Module &&
			!slices.Contains(t.Providers[p.Module], Provider{Module: g.Provider, Node: node, Grants: true}) {
			return true
		}
		updatesConsumer := t.Changes(g.Consumer)
		keepsLogin := t.State.Has(g.Consumer) && !p.Reachable(g.Node) // an unreachable replica may still use its old one
		if !updatesConsumer || keepsLogin {
			return false
		}
		_, composed := state.Resource(g.String())
		leavesWithNode := p.Targets[node].Whole
		return (!composed && !leavesWithNode) || superseded[g.String()]
	})
}

// skipSilentNodes defers the optional steps on nodes that have not reported since the mesh was restored. Such a node may be
// lost, so the release does not wait for it, and it may have newer data, so it is sent nothing.
func (p *planner) skipSilentNodes() {
	for i, s := range p.steps {
		if s.Optional && inventory.PredatesRestore(p.Nodes[s.Node].Report) {
			p.steps[i].State = api.StepDeferred
			p.steps[i].Message = "the node has not reported since the mesh was recovered; when it has, run mesh push " + s.Node
		}
	}
}
