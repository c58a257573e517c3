package releases

import (
	"cmp"
	"hash/crc32"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// manyNodes is the size above which a push trades simplicity for less work.
const manyNodes = 16

// pushBatch is how many replicas a push replaces at a time, after the first.
const pushBatch = "25%"

// part holds what a release must know about the others of its push. It is zero for any other release.
type part struct {
	// Providers lists the changed modules that this one requires, directly or not.
	Providers []string `json:"providers,omitempty"`
	// Awaits lists those of them that go first. It omits the ones that would wait for this module in turn.
	Awaits []string `json:"awaits,omitempty"`
	// Users lists the changed modules that have required this one, or replace it. It loses no replica before they have succeeded.
	Users []string `json:"users,omitempty"`
	// Partners lists the modules with which this one exchanges a port, path or claim, or shares a changed address. They succeed or
	// fail together.
	Partners []string `json:"partners,omitempty"`
	// Whole is set if all the changed replicas are on nodes that get their whole declarations.
	Whole bool `json:"whole,omitempty"`
	// Soaked is set if an earlier wave has released the module.
	Soaked bool `json:"soaked,omitempty"`
	// Large is set if the release affects many nodes, and is stored as a [largeProgress].
	Large bool `json:"large,omitempty"`
}

func (r *release) isPart() bool { return r.Push != 0 }

// arrangePart puts the replica and remove steps of a push's release in their order: the joint ones, by node as in every partner; the
// other replicas; the whole nodes; and the other removals.
func (p *planner) arrangePart(steps []step) {
	atOnce := p.goesAtOnce()
	for i := range steps {
		s := &steps[i]
		t := p.Targets[s.Node]
		s.Whole = t.Whole && !p.isWorkingMember(s.Node)
		s.Joint = t.JointOrder > 0
		s.Together = s.Together || (atOnce && !s.Joint && !s.Whole)
		s.Optional = s.Optional || s.Whole || !p.reachable(s.Node)
		if s.Joint && s.Kind == api.StepRemove { // a rollback restores these with their provider
			s.Grants = p.last[s.Node].Grants(func(g schema.GrantID) bool { return g.Provider == p.Module })
		}
	}
	rank := func(s step) int {
		return slices.Index([]bool{s.Joint, !s.Whole && s.Kind == api.StepReplica, s.Whole, true}, true)
	}
	slices.SortStableFunc(steps, func(a, b step) int {
		if a.Joint && b.Joint {
			return cmp.Compare(p.Targets[a.Node].JointOrder, p.Targets[b.Node].JointOrder)
		}
		return cmp.Compare(rank(a), rank(b))
	})
}

// goesAtOnce reports whether all replicas follow the first together, because a bad version could stop no running process.
// Mesh's own modules act without one.
func (p *planner) goesAtOnce() bool {
	if ownmodules.Has(p.Module) {
		return false
	}
	for node, t := range p.Targets {
		resources := slices.Concat(p.last[node].ResourcesOf(p.Module), t.state().ResourcesOf(p.Module))
		if len(compose.WithoutWorkloads(resources)) < len(resources) {
			return len(p.declared[p.Module]) == 0
		}
	}
	return true
}

// checkProvidersRun holds back a push's release if the push has held back a provider that runs nowhere yet.
func (p *planner) checkProvidersRun(node string) (blocked []api.Blocked) {
	for _, used := range p.Targets[node].Providers[p.Module] {
		if p.isPart() && !p.last[used.Node].Has(used.Module) && !p.Targets[used.Node].state().Has(used.Module) {
			blocked = append(blocked, api.Blocked{
				Module: p.Module, Reason: providerNotReady, Remedy: "mesh why " + used.Module,
				Message: "it requires " + used.Module + ", which is held back from " + used.Node,
			})
		}
	}
	return blocked
}

// delivered reports whether a release has done all that precedes the whole nodes and its clean-up.
func (r *release) delivered() bool {
	if r.Done() {
		return true
	}
	scanning := len(r.Scans.Commands) > 0 && !r.Scans.Done
	if r.State != api.ReleaseRunning || r.Failure != "" || scanning {
		return false
	}
	return !slices.ContainsFunc(r.Plan, func(s step) bool { return s.open() && !s.Whole && !s.Late && !s.cleansUp() })
}

// onlyObserves reports whether a release has nothing left to do but to record the results of whole nodes.
func (r *release) onlyObserves() bool {
	acts := func(s step) bool { return s.open() && (!s.Whole || s.Generation == 0) }
	return r.Part.Whole && r.State == api.ReleaseRunning && !slices.ContainsFunc(r.Plan, acts)
}

// deferOpenSteps ends the wait of a release that only observes.
func (r *release) deferOpenSteps() {
	for i := range r.Plan {
		if s := &r.Plan[i]; s.open() {
			s.State = api.StepDeferred
			s.Message = "another change followed before the node reported a result"
		}
	}
}

// isLastReachable reports whether removing a push's replica from a node would leave only replicas that no node has confirmed.
func (r *runner) isLastReachable(node string) bool {
	return r.awaitsConfirmation() && len(r.targetVersions()) == len(r.versions.After) && !slices.Contains(r.unreachable, node)
}

// scatter sorts nodes in a fixed order that is unrelated to their names. Each node is then in about the same quarter of all its
// modules' replicas, and so needs few declarations.
func scatter(names []string) {
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(crc32.ChecksumIEEE([]byte(a)), crc32.ChecksumIEEE([]byte(b))), cmp.Compare(a, b))
	})
}
