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
	resources := []schema.Resource{}
	for i := range d.Resources {
		if schema.ModuleOf(d.Resources[i].ID) == module {
			resources = append(resources, d.Resources[i])
		}
	}
	data, _ := schema.Canonical([]any{d.Modules[module], d.Retries[module], resources}) // cannot fail: d was hashed when it was verified
	return schema.Digest(data)
}

// rolledBackModules returns the modules whose current part was rolled back, with the reason for each.
func (n *nodeState) rolledBackModules() map[string]rollbackReason {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.declaration == nil || !n.state.isCurrent(*n.declaration) {
		return map[string]rollbackReason{}
	}
	rollbacks := cloneMap(n.state.RolledBack)
	maps.DeleteFunc(rollbacks, func(module string, _ rollbackReason) bool { return n.releases.get(module) == nil })
	return rollbacks
}

// withRollbacks returns the declared resources, except that each rolled-back module gets the resources of
// its last working version.
func (rr *resourceResolver) withRollbacks(resources []schema.Resource, rollbacks map[string]rollbackReason) []schema.Resource {
	for _, module := range slices.Sorted(maps.Keys(rollbacks)) {
		resources = withModuleRolledBack(resources, module, rr.releases.get(module))
	}
	return resources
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
// An update that failed early, for example while pulling an image, is retried in the next turn. An
// update that had begun to change a container or service is retried only when its attemptID changes.
func (u *moduleUpdate) rollBack(ctx context.Context, reason rollbackReason) {
	u.touched = u.touched && reason.Fault.Reason != schema.FaultDownloadFailed // a pruned image is pulled again after the first change
	if u.touched {
		u.log.Warn("rolling back", "module", u.module, "resource", reason.Resource)
		reason.Attempt = attemptID(u.declaration, u.module)
		u.node.updateState(func(s *state) {
			if u.node.isCurrent(u.turn) {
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

// restoreLastGoodRelease runs a second update, which returns the module to its last working version. It returns the failures by
// resource id.
func (u *moduleUpdate) restoreLastGoodRelease(ctx context.Context, reason rollbackReason) map[string]resourceFailure {
	rollbacks := u.node.rolledBackModules()
	rollbacks[u.module] = reason
	restore, err := u.planUpdate(ctx, u.declaration, u.module, rollbacks, nil)
	if err != nil {
		return map[string]resourceFailure{reason.Resource: {cause: err.Error()}}
	}
	restore.apply(ctx, u.turn)
	return restore.failures
}

// recordEarlierRollback records the failures of a module that an earlier turn rolled back.
func (u *moduleUpdate) recordEarlierRollback() {
	if !u.restoring {
		return
	}
	u.mu.Lock()
	restoreFailures := maps.Clone(u.failures)
	u.mu.Unlock()
	u.recordRollbackFailures(u.earlierRollback, restoreFailures)
}

// recordRollbackFailures replaces the module's recorded failures with the reason for its rollback, plus any
// failures that occurred while restoring the old version.
func (u *moduleUpdate) recordRollbackFailures(reason rollbackReason, restoreFailures map[string]resourceFailure) {
	failures := map[string]resourceFailure{}
	for _, w := range u.resolver.resolveModule(u.declaration.Resources, u.module, nil) {
		if !u.release.hasIdenticalResource(w) && !isSecretFile(w.Resource) {
			failures[w.ID] = resourceFailure{cause: reason.Resource + " failed", rolledBack: true, secondary: true}
		}
	}
	failures[reason.Resource] = resourceFailure{cause: reason.Cause, fault: reason.Fault, rolledBack: true}
	for id, f := range restoreFailures {
		if u.hasLostItsPort(id) { // it starts once the controller has rolled the other module back too
			if id != reason.Resource {
				failures[id] = resourceFailure{cause: reason.Resource + " failed", rolledBack: true, secondary: true}
			}
			continue
		}
		f.cause, f.secondary = "the previous release also fails: "+f.cause, id != reason.Resource
		if id == reason.Resource {
			f.cause = reason.Cause + "\n" + f.cause
			f.fault.Output = concatOutput(reason.Fault.Output, f.fault.Output)
		}
		failures[id] = f
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.failures = failures
}

// hasLostItsPort reports whether another module now declares a port that a resource of the last working version needs.
func (u *moduleUpdate) hasLostItsPort(id string) bool {
	needed := u.release.findResource(id).Resource.Ports
	isNeeded := func(port schema.Port) bool {
		return slices.ContainsFunc(needed, func(own schema.Port) bool { return own.Published() == port.Published() })
	}
	return slices.ContainsFunc(u.declaration.Resources, func(other schema.Resource) bool {
		return schema.ModuleOf(other.ID) != u.module && slices.ContainsFunc(other.Ports, isNeeded)
	})
}
