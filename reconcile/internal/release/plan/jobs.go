package plan

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// dueJobs returns the steps for a module's release jobs, if one of the replicas gets a version that is new to the
// mesh, or another database. If the replicas have different databases, the jobs run for each.
func (p *planner) dueJobs(module string, replicas []string) []Step {
	skipsOwnJobs := module == p.Module && p.Kind != api.ReleaseDeploy
	if p.migrated[module] || skipsOwnJobs {
		return nil
	}
	replicas = slices.DeleteFunc(replicas, func(node string) bool {
		return !p.isNewVersion(module, node) && !p.Switching[Replica{Module: module, Node: node}]
	})
	if len(replicas) == 0 {
		return nil
	}
	var steps []Step
	for _, group := range p.groupByDatabase(module, replicas) {
		// Prefer a node that runs the module, because the job may need its volumes.
		node := group[max(0, slices.IndexFunc(group, func(node string) bool { return p.Reachable(node) && p.Nodes[node].Has(module) }))]
		for _, job := range ReleaseJobs(p.Targets[node].State, module) {
			s := NewStep(api.StepJob, node, module)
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
	state := p.Targets[node].State
	version := state.Version(module)
	onlySettings := p.Nodes[node].Manifest(module) == version.Manifest
	for otherNode, other := range p.Sent[module] {
		if p.usesOtherDatabase(module, node, otherNode) {
			continue
		}
		if other.Manifest == version.Manifest && (!onlySettings || other.Digest() == version.Digest()) {
			return false
		}
	}
	return RollbackPin(state, module) == nil
}

// usesOtherDatabase reports whether two replicas are known to use different databases.
func (p *planner) usesOtherDatabase(module, node, other string) bool {
	a := p.Databases[node]
	b := p.Databases[other]
	return module == p.Module && a != "" && b != "" && a != b
}

// groupByDatabase divides a module's nodes by their databases, and retains their order.
func (p *planner) groupByDatabase(module string, nodes []string) (groups [][]string) {
	for _, node := range nodes {
		i := slices.IndexFunc(groups, func(group []string) bool { return !p.usesOtherDatabase(module, node, group[0]) })
		if i < 0 {
			groups = append(groups, []string{node})
			continue
		}
		groups[i] = append(groups[i], node)
	}
	return groups
}

// RollbackPin returns the pin that a rollback left on the module, or nil.
func RollbackPin(s parts.Set, module string) *api.Pin {
	if a, _ := s.Assignment(module); a.RolledBack != "" {
		return &api.Pin{At: a.At, RolledBack: a.RolledBack}
	}
	return nil
}

// Migrates reports whether a release job of a new build precedes a replica. It cannot see files that are still in the old container.
func Migrates(module string, steps []Step, sent, target parts.Set) bool {
	hasJob := slices.ContainsFunc(steps, func(s Step) bool { return s.Kind == api.StepJob && s.Module == module })
	return hasJob && sent.Manifest(module) != target.Manifest(module)
}

// checkJobsHaveData refuses release jobs on incomplete data, because the next restore would erase their work. The data is also
// incomplete during a healthy restore or move, but the release waits for that, and is then checked again.
func (p *planner) checkJobsHaveData() error {
	hasJobs := slices.ContainsFunc(p.steps, func(s Step) bool { return s.Kind == api.StepJob })
	waits := p.WaitsForHold && !p.WithData
	if refusal := p.Incomplete[p.Module]; refusal != nil && hasJobs && !waits {
		return refusal
	}
	return nil
}

// ReleaseJobs returns the IDs of the jobs that run before a module's replicas change.
func ReleaseJobs(s parts.Set, module string) (ids []string) {
	for r := range s.Each(module) {
		if r.When == schema.WhenRelease {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// HasReleaseJobs reports whether a module has any.
func HasReleaseJobs(s parts.Set, module string) bool { return ReleaseJobs(s, module) != nil }
