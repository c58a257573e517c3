package host

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// rollback records why a module's update failed. Until the next generation, passes converge on the module's
// release instead of its declared resources.
type rollback struct {
	Resource string `json:"resource"`
	Cause    string `json:"cause"`
}

// rollbacksOf returns the rollbacks that apply to a declaration, by module.
func (h *Host) rollbacksOf(d schema.Declaration) map[string]rollback {
	s := h.snapshotState()
	maps.DeleteFunc(s.RolledBack, func(module string, _ rollback) bool { return !s.isCurrent(d) || h.releases.get(module) == nil })
	return s.RolledBack
}

// desiredResources returns the declared resources, with those of each rolled-back module replaced by its
// release.
func (h *Host) desiredResources(d schema.Declaration, rollbacks map[string]rollback) ([]Wanted, pathResolver) {
	resources := d.Resources
	for _, module := range slices.Sorted(maps.Keys(rollbacks)) {
		resources = withRelease(resources, module, h.releases.get(module))
	}
	wanted := h.resolveResources(resources)
	for i, w := range wanted {
		if _, rolledBack := rollbacks[schema.ModuleOf(w.ID)]; rolledBack && isProgram(w.Type) {
			wanted[i].Spec = h.releases.findResource(w.ID).Spec // an env-file may have changed since
		}
	}
	return wanted, newPathResolver(h.layout, resources)
}

// withRelease replaces a module's resources by those of a release. Secret files keep their declared
// values, because the server that checks them may no longer accept the old ones.
func withRelease(declared []schema.Resource, module string, r *release) []schema.Resource {
	if r == nil {
		return declared
	}
	var resources []schema.Resource
	taken := map[string]bool{}
	for _, resource := range declared {
		if schema.ModuleOf(resource.ID) == module && !isSecretFile(resource) {
			continue
		}
		if before := r.findResource(resource.ID).Resource; before.Type == schema.TypeFile {
			resource.Path, resource.Mode, resource.Owner = before.Path, before.Mode, before.Owner
		}
		resources = append(resources, resource)
		taken[resource.ID], taken[resource.Path] = true, resource.Path != ""
	}
	for _, released := range r.Resources {
		if !isSecretFile(released.Resource) && !taken[released.Resource.ID] && !taken[released.Resource.Path] {
			resources = append(resources, released.Resource)
		}
	}
	return resources
}

// rollBack returns the module to its release. If the update got as far as a container or service, it is
// not retried before the next generation. Otherwise, as after a failed pull, the next pass retries it.
func (u *moduleUpdate) rollBack(ctx context.Context, reason rollback) {
	if u.touched {
		u.log.Warn("rolling back", "module", u.module, "resource", reason.Resource)
		u.updateState(func(s *state) {
			if s.isCurrent(u.declaration) {
				s.RolledBack[u.module] = reason
			}
		})
		u.callFaultHook(PointRollingBack)
	}
	failures := u.restoreRelease(ctx, reason)
	if u.touched {
		u.callFaultHook(PointRolledBack)
		u.reportRollback(reason, failures)
		return
	}
	for id, f := range failures {
		u.recordFailure(id, f)
	}
	for _, w := range u.resources {
		if !u.release.contains(w) && !isSecretFile(w.Resource) {
			u.recordFailure(w.ID, failure{cause: "waits for " + reason.Resource + ", which failed", secondary: true})
		}
	}
}

// restoreRelease runs a pass of this module alone towards its release, and returns that pass's failures.
func (u *moduleUpdate) restoreRelease(ctx context.Context, reason rollback) map[string]failure {
	p, err := u.planPassWithRollbacks(ctx, u.declaration, map[string]rollback{u.module: reason})
	if err != nil {
		return map[string]failure{reason.Resource: {cause: err.Error()}}
	}
	p.updateOnly(ctx, u.current, u.module)
	return p.failures
}

// reportRollback replaces the module's failures by the reason for the rollback and the failures of restoring.
func (u *moduleUpdate) reportRollback(reason rollback, restoring map[string]failure) {
	failures := map[string]failure{}
	for _, w := range filterByModule(u.resolveResources(u.declaration.Resources), u.module) {
		if !u.release.contains(w) && !isSecretFile(w.Resource) {
			failures[w.ID] = failure{cause: reason.Resource + " failed", rolledBack: true, secondary: true}
		}
	}
	failures[reason.Resource] = failure{cause: reason.Cause, rolledBack: true}
	for id, f := range restoring {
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
	maps.DeleteFunc(u.failures, func(id string, _ failure) bool { return schema.ModuleOf(id) == u.module })
	maps.Copy(u.failures, failures)
}
