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
	s := h.remembered()
	maps.DeleteFunc(s.RolledBack, func(module string, _ rollback) bool { return !s.isCurrent(d) || h.releases.get(module) == nil })
	return s.RolledBack
}

// effective returns what should be on the machine: the declared resources, with those of each rolled-back
// module replaced by its release.
func (h *Host) effective(d schema.Declaration, rollbacks map[string]rollback) ([]Wanted, paths) {
	resources := d.Resources
	for _, module := range slices.Sorted(maps.Keys(rollbacks)) {
		resources = withRelease(resources, module, h.releases.get(module))
	}
	wanted := h.want(resources)
	for i, w := range wanted {
		if _, back := rollbacks[moduleOf(w.ID)]; back && isProgram(w.Type) {
			wanted[i].Spec = h.releases.find(w.ID).Spec // an env-file may have changed since
		}
	}
	return wanted, newPaths(h.layout, resources)
}

// withRelease replaces a module's resources by those of a release. Secret files keep their declared
// values, because the server that checks them may no longer accept the old ones.
func withRelease(declared []schema.Resource, module string, r *release) []schema.Resource {
	if r == nil {
		return declared
	}
	var resources []schema.Resource
	taken := map[string]bool{}
	for _, one := range declared {
		if moduleOf(one.ID) == module && !isSecretFile(one) {
			continue
		}
		if before := r.find(one.ID).Resource; before.Type == schema.TypeFile {
			one.Path, one.Mode, one.Owner = before.Path, before.Mode, before.Owner
		}
		resources = append(resources, one)
		taken[one.ID], taken[one.Path] = true, one.Path != ""
	}
	for _, one := range r.Resources {
		if !isSecretFile(one.Resource) && !taken[one.Resource.ID] && !taken[one.Resource.Path] {
			resources = append(resources, one.Resource)
		}
	}
	return resources
}

// rollBack returns the module to its release. If the update got as far as a container or service, it is
// not retried before the next generation. Otherwise, as after a failed pull, the next pass retries it.
func (u *moduleUpdate) rollBack(ctx context.Context, reason rollback) {
	if u.touched {
		u.log.Warn("rolling back", "module", u.module, "resource", reason.Resource)
		u.remember(func(s *state) {
			if s.isCurrent(u.declaration) {
				s.RolledBack[u.module] = reason
			}
		})
		u.at(PointRollingBack)
	}
	failures := u.restore(ctx, reason)
	if u.touched {
		u.at(PointRolledBack)
		u.reportRollback(reason, failures)
		return
	}
	for id, f := range failures {
		u.fail(id, f)
	}
	for _, w := range u.resources {
		if !u.release.contains(w) && !isSecretFile(w.Resource) {
			u.fail(w.ID, failure{cause: "waits for " + reason.Resource + ", which failed", notice: true})
		}
	}
}

// restore runs a pass of this module alone towards its release, and returns that pass's failures.
func (u *moduleUpdate) restore(ctx context.Context, reason rollback) map[string]failure {
	p, err := u.prepareWith(ctx, u.declaration, map[string]rollback{u.module: reason})
	if err != nil {
		return map[string]failure{reason.Resource: {cause: err.Error()}}
	}
	p.restrictTo(u.module)
	p.execute(ctx, u.current, []string{u.module})
	return p.failures
}

// reportRollback replaces the module's failures by the reason for the rollback and the failures of restoring.
func (u *moduleUpdate) reportRollback(reason rollback, restoring map[string]failure) {
	failures := map[string]failure{}
	for _, w := range ofModule(u.want(u.declaration.Resources), u.module) {
		if !u.release.contains(w) && !isSecretFile(w.Resource) {
			failures[w.ID] = failure{cause: reason.Resource + " failed", back: true, notice: true}
		}
	}
	failures[reason.Resource] = failure{cause: reason.Cause, back: true}
	for id, f := range restoring {
		if moduleOf(id) != u.module {
			continue
		}
		f.cause, f.notice = "the previous release also fails: "+f.cause, id != reason.Resource
		if id == reason.Resource {
			f.cause = reason.Cause + "\n" + f.cause
		}
		failures[id] = f
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.failures, func(id string, _ failure) bool { return moduleOf(id) == u.module })
	maps.Copy(u.failures, failures)
}
