package host

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/schema"
)

// startModuleGenerations replaces the current declaration's results with those that also hold for d: a module that d does
// not change stays applied. The caller holds h.mu, and has yet to make d current.
func (h *Host) startModuleGenerations(d schema.Declaration) {
	outcomes, sameEpoch := maps.Clone(h.state.Modules), h.state.Epoch == d.Epoch
	h.state.startGeneration(d)
	for _, module := range changedModules(h.declaration, d) {
		h.recentChanges[module] = d.Generation
		delete(outcomes, module)
	}
	for module, status := range outcomes {
		if sameEpoch && status.Outcome == OutcomeApplied && len(status.RefusedGrants) == 0 {
			h.state.Modules[module] = status
		}
	}
}

// reportEarly publishes the outcome of a finished update if the pass still has to wait for other modules.
func (u *moduleUpdate) reportEarly() {
	for _, other := range u.updates {
		if !other.finished.fired() && (len(other.steps) > 0 || slices.ContainsFunc(other.resources, isGrant)) {
			u.reportModules(len(u.steps) > 0 || u.restoring, u.module)
			return
		}
	}
}

func isGrant(w DesiredResource) bool {
	_, ok := schema.ParseGrantID(w.ID)
	return ok
}

// reportModules publishes the outcomes of finished updates before the pass ends. It runs no health check.
func (p *reconcilePass) reportModules(refresh bool, modules ...string) {
	_, hostBinary := p.declaredHostBinary(p) // only the end of the pass determines its outcome
	modules = slices.DeleteFunc(modules, func(module string) bool { return module == schema.ModuleOf(hostBinary.ID) })
	if p.current.Err() != nil {
		return
	}
	if refresh {
		p.publishFailures(modules)
		p.refreshStatusesWithoutChecks(p.current)
	}
	p.recordModuleOutcomes(modules...)
}

// publishFailures makes the modules' failures in this pass appear in the statuses of their resources.
func (p *reconcilePass) publishFailures(modules []string) {
	selected := func(id string, _ resourceFailure) bool { return slices.Contains(modules, schema.ModuleOf(id)) }
	failures := p.allFailures()
	p.Host.mu.Lock()
	defer p.Host.mu.Unlock()
	if p.current.Err() != nil {
		return
	}
	maps.DeleteFunc(p.Host.failures, selected)
	for id, f := range failures {
		if selected(id, f) {
			p.Host.failures[id] = f
		}
	}
}

// reportAllModules publishes the statuses and outcomes at the end of a pass. If a periodic health check is slow, the
// outcomes are published without waiting for it.
func (p *reconcilePass) reportAllModules() {
	modules := slices.Collect(maps.Keys(p.updates))
	p.Host.mu.Lock()
	if p.current.Err() == nil {
		p.Host.failures = maps.Clone(p.failures)
		clear(p.recentChanges)
		maps.DeleteFunc(p.state.Modules, func(module string, _ schema.ModuleStatus) bool {
			return p.updates[module] == nil && p.state.Outcome == ""
		})
	}
	isFirstAttempt := p.state.Outcome == ""
	p.Host.mu.Unlock()
	checking, done := context.WithCancel(p.current)
	var early sync.WaitGroup
	early.Go(func() {
		if isFirstAttempt && backoff.Sleep(checking, slowCheck) {
			p.reportModules(true, slices.Clone(modules)...)
		}
	})
	p.refreshStatuses(p.current) // first, so that the outcomes are reported with up-to-date statuses
	done()
	early.Wait()
	p.recordModuleOutcomes(modules...)
}

// slowCheck is how long outcomes wait for the periodic health checks of other resources.
const slowCheck = 200 * time.Millisecond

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
			trySignal(p.resultDue)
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
