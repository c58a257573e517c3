package host

import (
	"maps"
	"reflect"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// switchDeclaration makes d the current declaration, and wakes the runners that it concerns. The other modules keep their outcomes,
// and their turns continue. The caller holds n.mu.
func (n *nodeState) switchDeclaration(d schema.Declaration) {
	var before schema.Declaration
	if n.declaration != nil {
		before = *n.declaration
	}
	isNew := !n.state.isCurrent(d)
	renewed := map[string]bool{}
	for _, module := range changedModules(&before, d) {
		renewed[module] = true
	}
	if isNew {
		n.addModulesToRetry(renewed, d)
	}
	for _, r := range changedResources(before, d) {
		record := n.modules.get(schema.ModuleOf(r.ID))
		record.changedIn = d.Generation
		record.claims = addClaims(record.claims, r)
		for i := range d.Resources {
			if refersTo(&d.Resources[i], &r) {
				renewed[schema.ModuleOf(d.Resources[i].ID)] = true
			}
		}
	}
	if n.upgrader.canUpgrade.Load() && hostModule(before) != hostModule(d) {
		renewed[hostModule(d)] = true
	}
	if isNew {
		n.state.startGeneration(d, func(module string) bool { return renewed[module] })
	}
	n.declaration = &d
	for module := range renewed {
		n.modules.get(module).renew()
	}
	n.runners.Renew(slices.Collect(maps.Keys(renewed))...)
	if isNew {
		n.runners.RetryFailed() // d may provide what they lacked
	}
}

// addModulesToRetry adds to the changed modules the others whose outcome does not hold for d. The caller holds n.mu.
func (n *nodeState) addModulesToRetry(changed map[string]bool, d schema.Declaration) {
	s := &n.state
	isRepeated := len(changed) == 0 // as when an operator pushes a failed node again
	if s.Epoch != d.Epoch {
		maps.Copy(changed, declaredModules(d))
	}
	providers := map[string]bool{}
	for i := range d.Resources {
		if grant, isGrant := schema.ParseGrantID(d.Resources[i].ID); isGrant {
			providers[grant.Provider] = true
		}
	}
	for module, status := range s.Modules {
		switch {
		case status.Outcome != OutcomeApplied && d.Retries == nil:
		case status.Outcome == OutcomeFailed && isRepeated:
		case status.Outcome == OutcomeFailed && providers[module], len(status.RefusedGrants) > 0: // a consumer's release reads the outcome
		case n.modules.get(module).hasRepairableDrift(): // a push repairs it
		default:
			continue
		}
		changed[module] = true
	}
	if d.Retries == nil {
		for module := range s.RolledBack { // it may have no outcome yet
			changed[module] = true
		}
	}
}

// changedResources returns the resources that two declarations do not share. A modified one appears in both versions.
func changedResources(before, after schema.Declaration) (changed []schema.Resource) {
	old := map[string]*schema.Resource{}
	for i, r := range before.Resources {
		old[r.ID] = &before.Resources[i]
	}
	for i, r := range after.Resources {
		if reflect.DeepEqual(old[r.ID], &after.Resources[i]) {
			delete(old, r.ID)
		} else {
			changed = append(changed, r)
		}
	}
	for _, r := range old {
		changed = append(changed, *r)
	}
	return changed
}
