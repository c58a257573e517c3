package host

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// rollbackReason records why a module's update failed. The host keeps the module at its last working
// version until a push changes its attemptID.
type rollbackReason struct {
	Resource string       `json:"resource"`
	Cause    string       `json:"cause"`
	Fault    schema.Fault `json:"fault,omitzero"`
	Attempt  string       `json:"attempt,omitempty"`
}

// attemptID identifies an attempt to update a module. It changes with the module's resources and when an operator
// asks for a retry, but not with other modules.
func attemptID(d schema.Declaration, module string) string {
	resources := slices.DeleteFunc(slices.Clone(d.Resources), func(r schema.Resource) bool { return schema.ModuleOf(r.ID) != module })
	data, _ := schema.Canonical([]any{d.Modules[module], d.Retries[module], resources}) // cannot fail: d was hashed when it was verified
	return schema.Digest(data)
}

// rolledBackModules returns the modules that were rolled back while applying d, with the reason for each.
func (h *Host) rolledBackModules(d schema.Declaration) map[string]rollbackReason {
	s := h.snapshotState()
	maps.DeleteFunc(s.RolledBack, func(module string, _ rollbackReason) bool { return !s.isCurrent(d) || h.releases.get(module) == nil })
	return s.RolledBack
}

// desiredResources returns the declared resources, except that each rolled-back module gets the resources of
// its last working version.
func (h *Host) desiredResources(d schema.Declaration, rollbacks map[string]rollbackReason) ([]DesiredResource, pathResolver) {
	resources := d.Resources
	for _, module := range slices.Sorted(maps.Keys(rollbacks)) {
		resources = withModuleRolledBack(resources, module, h.releases.get(module))
	}
	wanted := h.resolveResources(resources)
	for i, w := range wanted {
		if _, rolledBack := rollbacks[schema.ModuleOf(w.ID)]; rolledBack && isContainerOrService(w.Type) {
			wanted[i].Spec = h.releases.findResource(w.ID).Spec // use the stored hash: a recomputed one would differ if an env-file has changed
		}
	}
	return wanted, newPathResolver(h.layout, resources)
}

// withModuleRolledBack returns the declared resources, with one module's resources taken from its last
// working version instead. Secret files keep their newly declared values, because a provider such as a
// database may no longer accept the old passwords.
func withModuleRolledBack(declaredResources []schema.Resource, module string, lastGood *lastGoodRelease) []schema.Resource {
	if lastGood == nil {
		return declaredResources
	}
	var resources []schema.Resource
	taken := map[string]bool{}
	for _, resource := range declaredResources {
		if schema.ModuleOf(resource.ID) == module && !isSecretFile(resource) {
			continue
		}
		if before := lastGood.findResource(resource.ID).Resource; before.Type == schema.TypeFile {
			resource.Path, resource.Mode, resource.Owner = before.Path, before.Mode, before.Owner
		}
		resources = append(resources, resource)
		taken[resource.ID], taken[resource.Path] = true, resource.Path != ""
	}
	for _, released := range lastGood.Resources {
		if !isSecretFile(released.Resource) && !taken[released.Resource.ID] && !taken[released.Resource.Path] {
			resources = append(resources, released.Resource)
		}
	}
	return resources
}

// rollBack restores the module's last working version after a failed update.
//
// An update that failed early, for example while pulling an image, is retried in the next reconcile pass. An
// update that had begun to change a container or service is retried only when its attemptID changes.
func (u *moduleUpdate) rollBack(ctx context.Context, reason rollbackReason) {
	if u.touched {
		u.log.Warn("rolling back", "module", u.module, "resource", reason.Resource)
		reason.Attempt = attemptID(u.declaration, u.module)
		u.updateState(func(s *state) {
			if s.isCurrent(u.declaration) {
				s.RolledBack[u.module] = reason
			}
		})
		u.callFaultInjectionHook(PointRollingBack)
	}
	failures := u.restoreLastGoodRelease(ctx, reason)
	if u.touched {
		u.callFaultInjectionHook(PointRolledBack)
		u.recordRollbackFailures(reason, failures)
		return
	}
	for id, f := range failures {
		u.recordFailure(id, f)
	}
	for _, w := range u.resources {
		if !u.release.hasIdenticalResource(w) && !isSecretFile(w.Resource) {
			u.recordFailure(w.ID, resourceFailure{cause: "waits for " + reason.Resource + ", which failed", secondary: true})
		}
	}
}

// restoreLastGoodRelease runs a separate reconcile pass that returns only this module to its last working
// version. It returns the failures by resource id.
func (u *moduleUpdate) restoreLastGoodRelease(ctx context.Context, reason rollbackReason) map[string]resourceFailure {
	p, err := u.planPassWithRollbacks(ctx, u.declaration, map[string]rollbackReason{u.module: reason})
	if err != nil {
		return map[string]resourceFailure{reason.Resource: {cause: err.Error()}}
	}
	p.updateSelectedModules(ctx, u.current, u.module)
	return p.failures
}

// recordEarlierRollback records the failures of a module that an earlier pass rolled back.
func (u *moduleUpdate) recordEarlierRollback() {
	if !u.restoring {
		return
	}
	u.mu.Lock()
	restoreFailures := maps.Clone(u.failures)
	u.mu.Unlock()
	u.recordRollbackFailures(u.rollbacks[u.module], restoreFailures)
}

// recordRollbackFailures replaces the module's recorded failures with the reason for its rollback, plus any
// failures that occurred while restoring the old version.
func (u *moduleUpdate) recordRollbackFailures(reason rollbackReason, restoreFailures map[string]resourceFailure) {
	failures := map[string]resourceFailure{}
	for _, w := range filterByModule(u.resolveResources(u.declaration.Resources), u.module) {
		if !u.release.hasIdenticalResource(w) && !isSecretFile(w.Resource) {
			failures[w.ID] = resourceFailure{cause: reason.Resource + " failed", rolledBack: true, secondary: true}
		}
	}
	failures[reason.Resource] = resourceFailure{cause: reason.Cause, fault: reason.Fault, rolledBack: true}
	for id, f := range restoreFailures {
		if schema.ModuleOf(id) != u.module {
			continue
		}
		f.cause, f.secondary = "the previous release also fails: "+f.cause, id != reason.Resource
		if id == reason.Resource {
			f.cause = reason.Cause + "\n" + f.cause
		}
		failures[id] = f
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.failures, func(id string, _ resourceFailure) bool { return schema.ModuleOf(id) == u.module })
	maps.Copy(u.failures, failures)
}
