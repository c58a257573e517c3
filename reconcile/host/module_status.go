package host

import (
	"maps"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/schema"
)

// moduleRecord is what a module's runner retains between its turns. nodeState.mu guards it.
type moduleRecord struct {
	// changedIn is the generation that last changed the module's resources, or 0 once they are applied.
	changedIn int64
	// claims are those of the versions that were declared since then.
	claims map[claim]bool

	failures map[string]resourceFailure
	err      error // why the last turn could not observe the module

	surveyed   *containerListing // for the next turn; may be nil
	containers containerListing  // the latest that succeeded

	// isCleaningUp is set while an old container remains although its successor has passed its health check.
	isCleaningUp bool

	observedAt time.Time // when the observation of the following fields began
	statuses   []observedStatus
	ready      bool
	workloads  map[string]usage.Workload
}

func (r *moduleRecord) setContainers(listing *containerListing) {
	if listing.err == nil && listing.started.After(r.containers.started) {
		r.containers = *listing
	}
}

func (r *moduleRecord) setResult(failures map[string]resourceFailure, observeErr error) {
	r.failures = failures
	r.err = observeErr
	if len(failures) == 0 {
		r.changedIn = 0
		r.claims = nil
	}
}

// renew discards the results for the module's previous part, and the observations in progress.
func (r *moduleRecord) renew() {
	r.statuses = slices.Clone(r.statuses)
	for i := range r.statuses {
		status := &r.statuses[i]
		if r.failures[status.ID].cause == "" {
			continue
		}
		status.Message = ""
		status.fault.Output = ""
		status.rolledBack = false
		if status.Phase == PhaseFailed {
			status.Phase = PhaseStarting
		}
	}
	r.failures = nil
	r.err = nil
	r.surveyed = nil
	r.observedAt = time.Now()
}

func (r *moduleRecord) hasRepairableDrift() bool {
	return slices.ContainsFunc(r.statuses, func(status observedStatus) bool { return status.Drift != "" && !status.keepsDrift })
}

// moduleRecords holds the records by module.
type moduleRecords map[string]*moduleRecord

// get returns a module's record, and creates it if necessary.
func (m moduleRecords) get(module string) *moduleRecord {
	if m[module] == nil {
		m[module] = &moduleRecord{}
	}
	return m[module]
}

func (m moduleRecords) keepOnly(modules map[string]bool) {
	maps.DeleteFunc(m, func(module string, _ *moduleRecord) bool { return !modules[module] })
}

func (m moduleRecords) allFailures() map[string]resourceFailure {
	all := map[string]resourceFailure{}
	for _, r := range m {
		maps.Copy(all, r.failures)
	}
	return all
}

func (m moduleRecords) firstError() error {
	for _, r := range m {
		if r.err != nil {
			return r.err
		}
	}
	return nil
}

func (m moduleRecords) allContainers() (all []engine.Container) {
	for _, r := range m {
		all = append(all, r.containers.containers...)
	}
	return all
}

func (m moduleRecords) allWorkloads() map[string]usage.Workload {
	all := map[string]usage.Workload{}
	for _, r := range m {
		maps.Copy(all, r.workloads)
	}
	return all
}

// allStatuses returns the statuses of all resources, in the order of d, which may be nil.
func (m moduleRecords) allStatuses(d *schema.Declaration) (all []observedStatus) {
	if d == nil {
		return nil
	}
	for _, module := range inDeclaredOrder(*d, m) {
		all = append(all, m[module].statuses...)
	}
	return all
}

// moduleStatuses returns the report's section on modules. The caller holds n.mu.
func (n *nodeState) moduleStatuses() map[string]schema.ModuleStatus {
	all := cloneMap(n.state.Modules)
	if n.declaration == nil {
		return all
	}
	for module, record := range n.modules {
		if _, declared := n.declaration.Modules[module]; declared {
			status := all[module]
			status.Ready = record.ready
			all[module] = status
		}
	}
	return all
}
