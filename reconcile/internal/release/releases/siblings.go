package releases

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// anotherModule replaces a sibling's name in messages of progress, whose reader may not be allowed to see it.
const anotherModule = "another module of the push"

// siblings orders the releases of one wave of a push among each other. Its methods allow everything for a nil receiver, which
// stands for a release outside a push.
type siblings struct {
	active map[string]*runner // by module; it retains those that end during the pass
	failed map[string]bool
	// wholeApplied is set once every whole node has been sent its declaration, and has reported the result or is unreachable.
	wholeApplied bool
}

func (g *siblings) hasFailed(module string) bool {
	r := g.active[module]
	return g.failed[module] || (r != nil && r.Failure != "")
}

func (g *siblings) unfinished(module string) *runner {
	if r := g.active[module]; r != nil && !r.Done() {
		return r
	}
	return nil
}

// failure returns why a release must stop because another has failed, or "".
func (g *siblings) failure(r *runner) string {
	if g == nil || r.Failure != "" {
		return ""
	}
	if i := slices.IndexFunc(r.Part.Partners, g.hasFailed); i >= 0 {
		return "it must change together with " + r.Part.Partners[i] + ", whose release has failed"
	}
	if i := slices.IndexFunc(r.Part.Awaits, g.hasFailed); i >= 0 && r.State == api.ReleaseQueued {
		return "it is held back, because it requires " + r.Part.Awaits[i] + ", whose release has failed"
	}
	if i := slices.IndexFunc(r.Part.Users, g.hasFailed); i >= 0 && r.delivered() && r.findStep(api.StepRemove, api.StepPending) != nil {
		return "it is not removed, because it is still required by " + r.Part.Users[i] + ", whose release has failed"
	}
	return ""
}

// awaitsProvider reports whether another release must go before r. A provider that waits for r has gone far enough.
func (g *siblings) awaitsProvider(r *runner) bool {
	if g == nil {
		return false
	}
	for _, module := range r.Part.Awaits {
		other := g.unfinished(module)
		if other == nil {
			continue
		}
		if slices.Contains(r.Part.Partners, module) { // its old address is gone, so they soak together
			if !other.delivered() && !other.isSoaking() {
				return true
			}
			continue
		}
		waitsInTurn := len(other.Part.Users) > 0 || slices.ContainsFunc(other.Plan, func(s step) bool { return s.Whole || s.Late })
		if !waitsInTurn || !other.delivered() {
			return true
		}
	}
	return false
}

// awaitsPartner reports whether a partner can still fail, and would then need r to be rolled back.
func (g *siblings) awaitsPartner(r *runner) bool {
	if g == nil || r.Failure != "" {
		return false
	}
	for _, module := range r.Part.Partners {
		if other := g.unfinished(module); other != nil && !other.delivered() {
			return true
		}
	}
	return false
}

// obstacle returns what a pending step waits for, or "" if it may start.
func (g *siblings) obstacle(r *runner, s *step) string {
	switch {
	case g == nil:
		return ""
	case s.Whole: // the push starts it
		return "the other modules of the push"
	case s.Late && !g.wholeApplied:
		return "the nodes to apply the push"
	case s.Joint:
		return g.startJointly(r, s)
	case s.Kind == api.StepRemove:
		for _, module := range r.Part.Users {
			if g.unfinished(module) != nil {
				return anotherModule
			}
		}
	}
	return ""
}

// startJointly starts the partners' steps on a node once all have reached theirs, and otherwise returns the obstacle.
func (g *siblings) startJointly(r *runner, s *step) string {
	restores := s.Kind == api.StepRestore
	s.arrived = true
	var others []*step
	for _, module := range r.Part.Partners {
		other := g.unfinished(module)
		if other == nil {
			continue
		}
		if other.State == api.ReleaseQueued || g.hasFailed(module) != restores {
			return anotherModule
		}
		i := slices.IndexFunc(other.Plan, func(o step) bool { return o.Joint && o.Node == s.Node && o.State == api.StepPending })
		if i < 0 {
			continue
		}
		if !other.Plan[i].arrived {
			return anotherModule
		}
		others = append(others, &other.Plan[i])
	}
	for _, other := range others {
		other.start()
	}
	return ""
}
