package releases

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// pushBatch is how many replicas a push replaces at a time, after the first.
const pushBatch = "25%"

func (r *release) isPart() bool { return r.Push != 0 }

// delivered reports whether a release has done all that precedes the whole nodes and its clean-up.
func (r *release) delivered() bool {
	if r.Done() {
		return true
	}
	scanning := len(r.Scans.Commands) > 0 && !r.Scans.Done
	if r.State != api.ReleaseRunning || r.Failure != "" || scanning {
		return false
	}
	return !slices.ContainsFunc(r.Plan, func(s step) bool { return s.Open() && !s.Whole && !s.Late && !s.CleansUp() })
}

// onlyObserves reports whether a release has nothing left to do but to record the results of whole nodes.
func (r *release) onlyObserves() bool {
	acts := func(s step) bool { return s.Open() && (!s.Whole || s.Generation == 0) }
	return r.Part.Whole && r.State == api.ReleaseRunning && !slices.ContainsFunc(r.Plan, acts)
}

// deferOpenSteps ends the wait of a release that only observes.
func (r *release) deferOpenSteps() {
	for i := range r.Plan {
		if s := &r.Plan[i]; s.Open() {
			s.State = api.StepDeferred
			s.Message = "another change followed before the node reported a result"
		}
	}
}

// isLastReachable reports whether removing a push's replica from a node would leave only replicas that no node has confirmed.
func (r *runner) isLastReachable(node string) bool {
	return r.awaitsConfirmation() && len(r.request().TargetVersions()) == len(r.versions.After) && !slices.Contains(r.unreachable, node)
}
