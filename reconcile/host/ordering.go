package host

import (
	"slices"

	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

// awaitOtherModules waits until the updates of other modules have provided or freed what this one needs. A stop, a removal and a
// rollback need nothing. The descriptions name only its own providers, because its operators may have no permission on the others.
func (u *moduleUpdate) awaitOtherModules() {
	if len(u.steps) == 0 {
		return
	}
	starts := slices.ContainsFunc(u.steps, func(step Step) bool { return step.Action != Remove && step.Action != Forget })
	for _, other := range u.runners.Unfinished() {
		if other == u.module || u.gate.holds(other) {
			continue
		}
		needs := u.order.pathHandovers(u.modulePlan, other)
		if starts && !u.restoring {
			needs = append(needs, u.order.needsToStart(u.modulePlan, other)...)
		}
		for _, need := range needs {
			need.Module = other
			u.turn.Await(u.active, need)
		}
	}
}

// moduleOrder decides what one module needs from the update of another.
type moduleOrder struct {
	*environment
	node     *nodeState
	owned    *ownedResourceStore
	releases *lastGoodStore
}

func (o *moduleOrder) needsToStart(p *modulePlan, other string) []runner.Need {
	return slices.Concat(o.neededClaims(p, other), p.neededLogins(other), o.presumedNeeds(p, other))
}

// pathHandovers keeps this module's record of a path until the module that takes it over has seen that. It would otherwise refuse
// the file as foreign.
func (o *moduleOrder) pathHandovers(p *modulePlan, other string) (needs []runner.Need) {
	for _, step := range p.steps {
		owned := o.owned.get(step.ID)
		if owned.Path == "" || owned.Type == schema.TypeDirectory {
			continue
		}
		for _, r := range resourcesOf(p.nodeResources, other) {
			if r.Path != "" && o.layout.Path(r.Path) == owned.Path {
				needs = append(needs, runner.Need{Stage: runner.Planned, Description: "another module to take over " + r.Path})
			}
		}
	}
	return needs
}

// neededClaims returns the ports and devices that the other module has yet to free for this one.
func (o *moduleOrder) neededClaims(p *modulePlan, other string) (needs []runner.Need) {
	own := map[string]bool{}
	for _, w := range p.resources {
		for _, name := range claimNames(w.Resource) {
			own[name] = true
		}
	}
	if len(own) == 0 {
		return nil
	}
	var named, guessed []runner.Need
	for dropped := range o.droppedClaims(p, other) {
		need := runner.Need{Stage: runner.Released, Description: "another module to free " + dropped.name}
		switch {
		case !own[dropped.name]:
		case dropped.name == anyPort:
			need.Obsolete = func() bool { return !o.wasPushedWith(p, other) }
			guessed = append(guessed, need)
		default:
			named = append(named, need)
		}
	}
	return append(named, guessed...)
}

// neededLogins returns this module's grants at the other one.
func (p *modulePlan) neededLogins(other string) (needs []runner.Need) {
	provider := resourcesOf(p.nodeResources, other)
	superseded := schema.SupersededGrants(provider)
	for _, r := range provider {
		if grant, ok := schema.ParseGrantID(r.ID); ok && grant.Consumer == p.module && !superseded[r.ID] {
			needs = append(needs, runner.Need{Stage: runner.Applied, Resource: r.ID, Description: "its provider " + other})
		}
	}
	return needs
}

// presumedNeeds covers the providers that a declaration does not name. Modules that were pushed together keep their order, unless
// they share nothing.
func (o *moduleOrder) presumedNeeds(p *modulePlan, other string) []runner.Need {
	order := inDeclaredOrder(p.declaration, map[string]bool{p.module: true, other: true})
	offered := resourcesOf(p.nodeResources, other)
	if order[0] != other || len(offered) == 0 {
		return nil
	}
	need := runner.Need{Stage: runner.Applied, Description: "a module that it may need to start"}
	if slices.ContainsFunc(offered, p.usesPathOf) {
		return []runner.Need{need}
	}
	release := o.releases.get(other)
	if !slices.ContainsFunc(offered, func(r schema.Resource) bool { return p.canReach(r) || p.canReach(release.findResource(r.ID).Resource) }) {
		return nil
	}
	need.Obsolete = func() bool { return !o.wasPushedWith(p, other) }
	return []runner.Need{need}
}

func (o *moduleOrder) wasPushedWith(p *modulePlan, other string) bool {
	o.node.mu.Lock()
	defer o.node.mu.Unlock()
	return o.node.modules.get(p.module).changedIn == o.node.modules.get(other).changedIn
}

// canReach reports whether another module's resource may listen on the node, or on a network of this module.
func (p *modulePlan) canReach(r schema.Resource) bool {
	isShared := func(network string) bool {
		return slices.ContainsFunc(p.resources, func(w DesiredResource) bool { return slices.Contains(w.Networks, network) })
	}
	return listensOnNode(r) || slices.ContainsFunc(r.Networks, isShared)
}

// usesPathOf reports whether this module mounts, reads or writes into another module's directory, file or archive.
func (p *modulePlan) usesPathOf(r schema.Resource) bool {
	return r.Path != "" && slices.ContainsFunc(p.resources, func(w DesiredResource) bool {
		isInside := func(name string) bool { return name != "" && subpath.Within(name, r.Path) }
		return refersTo(&w.Resource, &r) || isInside(w.Path) ||
			slices.ContainsFunc(w.Mounts, func(m schema.Mount) bool { return isInside(m.Source) })
	})
}

// resourcesOf returns a module's resources, without its jobs.
func resourcesOf(all []schema.Resource, module string) (own []schema.Resource) {
	for i := range all {
		if schema.ModuleOf(all[i].ID) == module && all[i].Type != schema.TypeJob {
			own = append(own, all[i])
		}
	}
	return own
}
