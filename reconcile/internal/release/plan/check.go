package plan

import (
	"cmp"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// check returns the reasons why the planned steps cannot start.
func (p *planner) check(replicas []string) []api.Blocked {
	if p.Part.Whole { // the last means of repair has only the checks of its request
		return p.checkNotRejected(replicas)
	}
	blocked := slices.Concat(p.checkCounts(), p.checkMembers(), p.checkNotCutOff(), p.checkConsumers())
	for _, node := range sortedKeys(p.Targets) {
		for _, c := range p.Conflicts.On(node) {
			blocked = append(blocked, api.Blocked{Module: p.Module, Reason: NodeNotReady, Message: c.String(), Remedy: c.Remedy()})
		}
		if p.Targets[node].Changes(p.Module) {
			blocked = slices.Concat(blocked, p.blockedOn(node), p.checkProviders(node), p.checkProvidersRun(node))
		}
	}
	for _, s := range p.steps {
		if !s.Open() {
			continue
		}
		blocked = append(blocked, p.checkStep(s)...)
		if s.Kind != api.StepReplica {
			continue
		}
		if reason := p.checkReplica(s.Node); reason != nil {
			blocked = append(blocked, *reason)
		}
	}
	if len(blocked) > 0 {
		return distinct(blocked)
	}
	return p.checkAnyReplicaReachable()
}

// checkReplica keeps a deploy from repeating a failed version, a replica from switching to a database that no release
// job has prepared, and an added replica from writing to another database than the running ones. It also keeps a replica from
// starting on an empty volume in place of its data.
func (p *planner) checkReplica(node string) *api.Blocked {
	if p.WithData {
		return nil
	}
	if leavesData := p.checkVolumes(node); leavesData != nil {
		return leavesData
	}
	if p.Kind == api.ReleaseDeploy && !p.Retry {
		return cmp.Or(p.findKeptVersion(node), p.findRejection(node))
	}
	if kept := p.findKeptVersion(node); kept != nil && p.Kind == api.ReleaseScale && !slices.Contains(p.Stopped, p.Module) {
		return kept
	}
	switches := p.Switching[Replica{Module: p.Module, Node: node}]
	if p.Kind != api.ReleaseDeploy && switches && HasReleaseJobs(p.Targets[node].State, p.Module) {
		return &api.Blocked{
			Module: p.Module, Reason: databasePending, Remedy: hint.Apply(p.Module),
			Message: "it would switch to another database, and only a deploy runs its release jobs there",
		}
	}
	if database := p.PendingDatabases[node]; database != "" {
		return &api.Blocked{
			Module: p.Module, Reason: databasePending, Remedy: hint.Apply(p.Module),
			Message: "a new replica would use the database " + database + ", which the running ones do not use yet",
		}
	}
	return nil
}

func (p *planner) findRejection(node string) *api.Blocked {
	return p.Rejections.Find(p.Nodes[node], p.Targets[node].State, p.Module)
}

// checkNotCutOff holds back a version if a node fell silent when an earlier release sent it there, and has not reported since.
func (p *planner) checkNotCutOff() (blocked []api.Blocked) {
	if p.Retry || !p.ProvesVersion() {
		return nil
	}
	for _, c := range p.CutOff {
		last := p.Nodes[c.Node]
		if last.Exists() && last.Report.Seen <= c.Generation && p.TargetVersions().Contains(c.Version) && !p.Before.Contains(c.Version) {
			blocked = append(blocked, api.Blocked{
				Module: p.Module, Reason: NodeNotReady, Message: c.Node + " has been unreachable since it was sent this version",
				Remedy: "repair or forget " + c.Node + "; if the version is not the cause: mesh deploy " + p.Module + " --retry",
			})
		}
	}
	return blocked
}

// checkConsumers holds back the deploy of a provider whose running consumers would keep its old address. A push releases them
// together. An environment's modules are deployed one by one, so its providers must be able to go first.
func (p *planner) checkConsumers() []api.Blocked {
	if p.Kind != api.ReleaseDeploy || p.InPush || p.WithData || p.Manifests[p.Manifest].Source.Environment != "" {
		return nil
	}
	runs := func(consumer string) bool { return len(p.Sent[consumer]) > 0 && !slices.Contains(p.Stopped, consumer) }
	if !slices.ContainsFunc(p.Consumers, runs) {
		return nil
	}
	return []api.Blocked{{ // the caller may not be allowed to see the consumer
		Module: p.Module, Reason: awaitsConsumer, Message: "its address changes, and the modules that use it would keep the old one",
		Remedy: "release them together: mesh build " + p.Module + " && mesh push --behind",
	}}
}

// checkAnyReplicaReachable keeps a deploy or start that has nothing to change from succeeding while no replica can run.
func (p *planner) checkAnyReplicaReachable() []api.Blocked {
	replicas := sortedKeys(p.After)
	promisesToRun := (p.Kind != api.ReleaseScale || p.StopsOrStarts) && !p.InPush
	reachable := func(node string) bool { return !slices.Contains(p.Unreachable, node) }
	if !promisesToRun || len(replicas) == 0 || slices.ContainsFunc(replicas, reachable) || slices.Contains(p.Stopped, p.Module) {
		return nil
	}
	return []api.Blocked{{
		Module: p.Module, Reason: NodeNotReady, Message: replicas[0] + " is unreachable", Remedy: "mesh node show " + replicas[0],
	}}
}

// findKeptVersion keeps a deploy or start from returning a surviving node to the version in the mesh's backup.
func (p *planner) findKeptVersion(node string) *api.Blocked {
	target := KeptVersion{Module: p.Module, Node: node, Assigned: p.Targets[node].State.Manifest(p.Module)}
	if !slices.Contains(p.Kept, target) {
		return nil
	}
	return new(target.Blocked())
}

// checkNotRejected holds back a version that has failed while the release was waiting.
func (p *planner) checkNotRejected(replicas []string) []api.Blocked {
	for _, node := range replicas {
		if reason := p.findRejection(node); reason != nil && !p.Retry {
			return []api.Blocked{*reason}
		}
	}
	return nil
}

// blockedOn returns why a node's declaration holds the module back. An outdated host that is unreachable cannot be upgraded now.
func (p *planner) blockedOn(node string) []api.Blocked {
	blocked := p.Targets[node].blockedReasons(p.Module)
	for i, b := range blocked {
		if b.Reason == api.ReasonHostOutdated && slices.Contains(p.Unreachable, node) {
			blocked[i].Message = node + " is unreachable, and its host is from an earlier release; wait for its return, or remove its replica"
			blocked[i].Remedy = "mesh unassign " + p.Module + " --node " + node
		}
	}
	return blocked
}

// checkProviders reports the providers that cannot give a replica its login. A provider that is held back keeps
// its old grants.
func (p *planner) checkProviders(node string) []api.Blocked {
	var blocked []api.Blocked
	for _, used := range p.Targets[node].Providers[p.Module] {
		t := p.Targets[used.Node]
		grants := t.State.Grants(func(g schema.GrantID) bool {
			return g.Provider == used.Module && g.Consumer == p.Module && g.Node == node
		})
		if used.Grants && len(grants) == 0 {
			blocked = append(blocked, t.blockedReasons(used.Module)...)
		}
	}
	return blocked
}

func (p *planner) checkStep(s Step) []api.Blocked {
	last := p.Nodes[s.Node]
	block := func(reason, message, remedy string) []api.Blocked {
		return []api.Blocked{{Module: p.Module, Reason: reason, Message: message, Remedy: remedy}}
	}
	switch {
	case last.Restored:
		return block(NodeNotReady, s.Node+" has not been pushed to since the mesh was recovered", "mesh push "+s.Node)
	case s.CleansUp(), s.Spare > 0 && s.Optional:
		return nil
	case last.Suspended != "" && p.InPush && s.Kind == api.StepReplica: // since the request, so the step will be skipped
		return nil
	case last.Suspended != "":
		return block(NodeNotReady, s.Node+" is "+last.Suspended, "mesh node resume "+s.Node)
	case !s.Optional && !p.Reachable(s.Node):
		return block(NodeNotReady, s.Node+" is unreachable", "mesh node show "+s.Node)
	case s.Joint, s.Whole: // another module frees what it needs in the same declaration
		return nil
	case s.Install && !claimsMore(last.Set, p.Targets[s.Node].State, s.Module):
		return p.Targets[s.Node].blockedReasons(s.Module)
	case s.Install:
		next := s.Apply(last.Set, p.Targets[s.Node], p.Module)
		return append(p.Targets[s.Node].blockedReasons(s.Module), FindConflicts(last.Set, next, s.Module)...)
	}
	for _, id := range s.Grants {
		grant, _ := schema.ParseGrantID(id)
		file, _ := p.Targets[s.Node].State.Resource(id)
		upgradedFirst := p.Previewed && slices.Contains(p.Part.Awaits, s.Module)
		if grant.Serial > 0 && !upgradedFirst && !schema.AcceptsSharedGrants(last.ResourcesOf(s.Module), path.Dir(file.Path)) {
			return block(providerNotReady, "the "+s.Module+" that runs on "+s.Node+" is too old for shared databases", "mesh deploy "+s.Module)
		}
	}
	return nil
}

// FindConflicts reports the paths and ports that a module needs and that only a pending change would free.
func FindConflicts(last, state parts.Set, module string) []api.Blocked {
	if !claimsMore(last, state, module) {
		return nil
	}
	conflicts := compose.Conflicts(state.Resources(), module)
	for i := range conflicts {
		conflicts[i].Remedy = "deploy the other module first, or both together: mesh push " + state.Node
	}
	return conflicts
}

// claimsMore reports whether a module needs a path or port that it does not have in last. Only then can it cause a conflict.
func claimsMore(last, next parts.Set, module string) bool {
	return next.AnyResource(module, func(r *schema.Resource) bool {
		old, _ := last.Resource(r.ID)
		hasPathOrPort := r.Path != "" || len(r.Ports) > 0
		return hasPathOrPort && (old.Type != r.Type || old.Path != r.Path || !slices.Equal(old.Ports, r.Ports))
	})
}

// checkProvidersRun holds back a push's release if the push has held back a provider that runs nowhere yet.
func (p *planner) checkProvidersRun(node string) (blocked []api.Blocked) {
	for _, used := range p.Targets[node].Providers[p.Module] {
		if p.InPush && !p.Nodes[used.Node].Has(used.Module) && !p.Targets[used.Node].State.Has(used.Module) {
			blocked = append(blocked, api.Blocked{
				Module: p.Module, Reason: providerNotReady, Remedy: "mesh why " + used.Module,
				Message: "it requires " + used.Module + ", which is held back from " + used.Node,
			})
		}
	}
	return blocked
}

// checkNotRemoved refuses to deploy or start a module that is being removed, also as another module's provider.
func (p *planner) checkNotRemoved() error {
	if hold, held := p.Holds[p.Module]; held && hold.IsRemoval() && p.Kind != api.ReleaseScale {
		return hold.Refusal(p.Module)
	}
	for _, s := range p.steps {
		starts := s.Kind == api.StepReplica || (s.Install && !s.CleansUp())
		if hold, held := p.Holds[s.Module]; held && hold.IsRemoval() && starts {
			return hold.Refusal(s.Module)
		}
	}
	return nil
}
