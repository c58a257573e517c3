package parts

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Replica is what a node runs of one module.
type Replica struct {
	// Set has the module as the node last applied it completely. It lacks the module if nothing runs, or if that is no longer known.
	Set
	// Reported is the digest of the running manifest. It is the host's own statement, so the mesh may have forgotten that version.
	Reported string
	// Outcome is that of the version that was last sent, or of the removal: "" while the node has not reported one.
	Outcome, Cause string
	// Unapplied is set if that change has not taken effect.
	Unapplied bool
}

// Running returns a module's replica on the node. It can differ from the last declaration, because a host updates each module by
// itself, and rolls back one that fails.
func (n Node) Running(module string) Replica {
	generation := cmp.Or(n.ChangedIn[module], n.Generation)
	r := Replica{Set: n.Set}
	r.Outcome, r.Cause = n.OutcomeIn(module, generation)
	if r.Outcome == api.NodeFailed && n.hasRolledBack(module) {
		r.Outcome = api.NodeRolledBack
	}
	reported := n.report().manifests()
	switch r.Outcome {
	case api.NodeApplied:
	case api.NodeFailed: // also a version that was applied, and that the host has failed to repair since
		isReported := reported[module] == n.Manifest(module) && n.Has(module) && n.Manifest(module) != n.Previous.Manifest(module)
		r.Unapplied = n.Report.Applied < generation && !isReported
	default:
		r.Unapplied = true
	}
	if r.Unapplied {
		r.Set = n.With(n.Previous, Key{Module, module})
	}
	r.Reported = r.Manifest(module)
	if reported != nil && !n.HasAppliedLastPush() {
		r.Reported = reported[module]
	}
	return r
}

// hasRolledBack is for a host that reports only the outcome of the whole node, which can be another module's.
func (n Node) hasRolledBack(module string) bool {
	isOwn := func(id string) bool { return schema.ModuleOf(id) == module }
	return n.Report.Inventory[schema.InventoryModules] == nil && slices.ContainsFunc(n.Failures().RolledBack, isOwn)
}

// Deployed returns the set with the version of a module on which the next change builds: the one that was sent, unless the host has
// failed to apply that and still runs another.
func (n Node) Deployed(module string) Set {
	if r := n.Running(module); api.ApplyFailed(r.Outcome) && r.Has(module) {
		return r.Set
	}
	return n.Set
}

// KnownModules returns the sorted modules that the node was sent, or may still run.
func (n Node) KnownModules() []string {
	modules := n.Modules()
	if !n.HasAppliedLastPush() {
		modules = slices.AppendSeq(append(modules, n.Previous.Modules()...), maps.Keys(n.report().manifests()))
	}
	slices.Sort(modules)
	return slices.Compact(modules)
}

// Partial returns the IDs of the resources that a failed update of a module has left at the new version.
func (n Node) Partial(module string) (ids []string) {
	r := n.Running(module)
	isWhole := r.Outcome == api.NodeRolledBack && n.report().manifests() != nil // an old host rolls back only single resources
	// If no module is blamed, the host has stopped early, and the statuses may be those of an earlier push.
	if !r.Unapplied || r.Outcome == "" || r.Outcome == api.NodeRefused || isWhole || !n.Has(n.Failures().Module()) {
		return nil
	}
	for _, status := range n.Report.Resources {
		isUpdated := schema.ModuleOf(status.ID) == module && !SameResource(r.Set, n.Set, status.ID) && !n.Failures().IsRolledBack(status.ID)
		isInPlace := status.Phase == "failing" || (status.Message == "" && !status.Failing())
		if isUpdated && isInPlace {
			ids = append(ids, status.ID)
		}
	}
	return ids
}

// AfterSending returns the node once it has been sent another set. retried lists the modules that the host will try again.
func (n Node) AfterSending(next Set, epoch, generation int64, retried []string) Node {
	changed := slices.Clone(retried)
	for _, c := range Diff(n.Set, next) {
		switch {
		case c.Kind == Grant:
			changed = append(changed, schema.ModuleOf(c.Name))
		case c.Kind == Module && !sameResources(c.From.orEmpty(), c.To.orEmpty()):
			changed = append(changed, c.Name)
		}
	}
	if epoch != n.Epoch {
		changed = slices.AppendSeq(append(changed, next.Modules()...), maps.Keys(n.ChangedIn))
	}
	after := n
	after.Set = next
	after.Epoch = epoch
	after.Generation = generation
	after.Restored = false
	after.ChangedIn = map[string]int64{}
	maps.Copy(after.ChangedIn, n.ChangedIn)
	for module := range n.ChangedIn {
		if next.Part(Key{Module, module}) == nil && n.Part(Key{Module, module}) == nil && !n.Running(module).Unapplied {
			after.Previous = after.Previous.put(Key{Module, module}, nil) // its removal is complete
			delete(after.ChangedIn, module)
		}
	}
	for _, module := range changed {
		after.Previous = after.Previous.With(n.Running(module).Set, Key{Module, module})
		after.ChangedIn[module] = generation
	}
	return after
}

func sameResources(a, b *Part) bool {
	return a.Manifest == b.Manifest && slices.EqualFunc(a.resources, b.resources, func(x, y *resource) bool { return x.text == y.text })
}
