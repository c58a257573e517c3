package host

import (
	"maps"
	"reflect"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// reportEarly publishes the outcome of a finished update if the pass still has to wait for other modules.
func (u *moduleUpdate) reportEarly() {
	_, hostBinary := u.declaredHostBinary(u.reconcilePass)
	if u.partial || u.restoring || u.current.Err() != nil || schema.ModuleOf(hostBinary.ID) == u.module {
		return // only the end of a full pass determines these outcomes
	}
	if !slices.ContainsFunc(u.reconcilePass.steps, func(step Step) bool { return !u.updates[schema.ModuleOf(step.ID)].finished.fired() }) {
		return
	}
	if len(u.steps) > 0 {
		u.refreshStatuses(u.current)
	}
	u.recordModuleOutcomes(u.module)
}

// recordModuleOutcomes stores the modules' outcomes for the next report, which also saves them to disk.
func (p *reconcilePass) recordModuleOutcomes(modules ...string) {
	outcomes := map[string]schema.ModuleStatus{}
	for _, module := range modules {
		failures := p.allFailures()
		maps.DeleteFunc(failures, func(id string, _ resourceFailure) bool { return schema.ModuleOf(id) != module })
		refused := extractRefusedGrants(failures)
		result := p.summarizeFailures(failures)
		outcomes[module] = schema.ModuleStatus{Outcome: result.outcome, Cause: result.cause, Fault: failures[result.resource].fault, RefusedGrants: refused}
	}
	p.Host.mu.Lock()
	defer p.Host.mu.Unlock()
	for module, outcome := range outcomes {
		if p.state.isCurrent(p.declaration) && !reflect.DeepEqual(p.state.Modules[module], outcome) {
			p.state.Modules[module] = outcome
			trySignal(p.reportDue)
		}
	}
}

// moduleReadiness reports for each declared module whether some version of it works. Once a module has worked, only
// that version's containers and services count, so a pending or failed update does not hide that it still runs.
func (h *Host) moduleReadiness(d schema.Declaration, statuses []observedStatus, s machineSnapshot) map[string]bool {
	ready, backends := map[string]bool{}, h.backends()
	for module := range d.Modules {
		ready[module] = true
	}
	for _, status := range statuses {
		module := schema.ModuleOf(status.ID)
		release := h.releases.get(module)
		released := release.findResource(status.ID).Resource
		counts := release == nil || len(release.Resources) == 0 || (isContainerOrService(released.Type) && !released.RunOnce)
		if counts && !status.Ready() && !isServing(backends[status.ID]) && !s.services[status.ID].HandingOver {
			ready[module] = false
		}
	}
	return ready
}

// moduleStatuses returns the report's section on modules. The caller holds h.mu.
func (h *Host) moduleStatuses() map[string]schema.ModuleStatus {
	all := cloneMap(h.state.Modules)
	for module, ready := range h.readiness {
		status := all[module]
		status.Ready = ready
		all[module] = status
	}
	return all
}
