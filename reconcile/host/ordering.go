package host

import (
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// awaitPredecessors waits until the earlier modules that this one may rely on have applied their steps.
func (u *moduleUpdate) awaitPredecessors() {
	if len(u.steps) == 0 {
		return
	}
	for _, other := range u.updates {
		if other.position >= u.position || other.applied.fired() || !u.mayRelyOn(other) {
			continue
		}
		u.yielded.fire()
		select {
		case <-other.applied.done:
		case <-u.active.Done():
		}
	}
}

// mayRelyOn reports whether this update may need something that the other one provides or frees. A declaration does
// not name a module's providers, so modules that were pushed together keep their order unless they share nothing.
func (u *moduleUpdate) mayRelyOn(other *moduleUpdate) bool {
	pushedTogether := u.changedIn[u.module] == u.changedIn[other.module]
	return slices.ContainsFunc(other.resources, func(w DesiredResource) bool {
		if grant, ok := schema.ParseGrantID(w.ID); ok && grant.Consumer == u.module {
			return true
		}
		return pushedTogether && (u.canReach(w.Resource) || u.canReach(other.release.findResource(w.ID).Resource))
	})
}

// canReach reports whether another module's resource may listen on the node, or on a network of this module.
func (u *moduleUpdate) canReach(r schema.Resource) bool {
	isShared := func(network string) bool {
		return network == "host" || slices.ContainsFunc(u.resources, func(w DesiredResource) bool { return slices.Contains(w.Networks, network) })
	}
	return r.Type == schema.TypeService || len(r.Ports) > 0 || slices.ContainsFunc(r.Networks, isShared)
}
