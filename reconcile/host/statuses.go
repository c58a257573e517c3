package host

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/drift"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

// statusBoard keeps the statuses of resources current for the next report.
type statusBoard struct {
	*environment
	archives   *archiveStore
	gate       *dataGate
	healthLog  *healthLog
	node       *nodeState
	observer   *observer
	prober     *prober
	releases   *lastGoodStore
	resolver   *resourceResolver
	routes     *backendRouter
	secrets    *redactor
	supervisor *services.Supervisor
	surveyor   *surveyor
}

// observedStatus is a resource's status, with the facts that a report carries in its inventory.
type observedStatus struct {
	schema.ResourceStatus
	rolledBack bool
	keepsDrift bool // the host only reports the drift, and no push repairs it
	fault      schema.Fault
}

// refreshStatuses runs the health checks that are due, and stores the statuses of all modules and the volumes for the next report.
func (b *statusBoard) refreshStatuses(ctx context.Context) {
	d := b.node.currentDeclaration()
	if d == nil {
		return
	}
	modules, listing := b.surveyor.listNode(ctx)
	b.node.mu.Lock()
	for module, record := range b.node.modules {
		if len(record.statuses) > 0 && !slices.Contains(modules, module) {
			modules = append(modules, module)
		}
	}
	b.node.mu.Unlock()
	var refreshing sync.WaitGroup
	for _, module := range modules {
		refreshing.Go(func() { b.refreshModule(ctx, module, listing.of(module), true) })
	}
	refreshing.Wait()
}

// refreshModule stores the statuses of a module's resources for the next report. Without runChecks it uses the last result of each
// health check. If listing is nil, it lists the module's containers and the volumes.
func (b *statusBoard) refreshModule(ctx context.Context, module string, listing *containerListing, runChecks bool) {
	if b.node.currentDeclaration() == nil {
		return
	}
	if listing == nil {
		listing = b.surveyor.listModule(ctx, module)
	}
	if overtaken := b.observeStatuses(ctx, module, listing, runChecks); overtaken && ctx.Err() == nil {
		b.observeStatuses(ctx, module, b.surveyor.listModule(ctx, module), false)
	}
}

// observeStatuses observes a module once. It stores nothing if a later observation or a newer part has overtaken it.
func (b *statusBoard) observeStatuses(ctx context.Context, module string, listing *containerListing, runChecks bool) (overtaken bool) {
	d, rollbacks := b.node.currentDeclaration(), b.node.rolledBackModules()
	node := b.resolver.withRollbacks(d.Resources, rollbacks)
	wanted := b.resolver.resolveModule(node, module, rollbacks)
	s, err := b.observer.observeModule(ctx, module, wanted, listing)
	if err != nil {
		return false
	}
	checks := b.runningHealthChecks(wanted, s, newPathResolver(b.layout, node))
	if runChecks {
		b.runDueHealthChecks(ctx, checks, s)
	}
	var statuses []observedStatus
	for _, w := range wanted {
		statuses = append(statuses, b.resourceStatus(ctx, w, s, checks[w.ID]))
	}
	for _, r := range resourcesOf(d.Resources, module) {
		if _, ok := findResourceByID(wanted, r.ID); !ok { // the module was rolled back to a version without this resource
			missing := observedStatus{ID: r.ID, Type: r.Type, Phase: PhaseFailed}
			statuses = append(statuses, b.withUpdateResult(missing, DesiredResource{Resource: r}, Item{}))
		}
	}
	ready := b.isModuleReady(module, statuses, s)
	b.node.mu.Lock()
	defer b.node.mu.Unlock()
	record := b.node.modules.get(module)
	if ctx.Err() != nil || listing.started.Before(record.observedAt) {
		return true
	}
	record.observedAt = listing.started
	record.workloads = runningWorkloads(wanted, s)
	if !reflect.DeepEqual(record.statuses, statuses) || record.ready != ready {
		record.statuses = statuses
		record.ready = ready
		trySignal(b.reportDue)
	}
	return false
}

// runningHealthChecks returns the health checks of all running resources, by resource ID.
func (b *statusBoard) runningHealthChecks(wanted []DesiredResource, s machineSnapshot, p pathResolver) map[string]*healthCheck {
	checks := map[string]*healthCheck{}
	for _, w := range wanted {
		item, c := s.observed.Items[w.ID], s.containers[w.ID]
		if released := b.releases.findResource(w.ID); item.Spec != w.Spec && item.Spec == released.Spec {
			w.Resource = released.Resource // the old version is still running, so use its health check instead of the new version's
		}
		check := p.healthCheckFor(w, c)
		if check == nil || !item.Running {
			continue
		}
		checks[w.ID], check.mainPID = check, s.services[w.ID].Pid
	}
	return checks
}

// runDueHealthChecks concurrently runs the health checks that are due and records their results.
func (b *statusBoard) runDueHealthChecks(ctx context.Context, checks map[string]*healthCheck, s machineSnapshot) {
	var probing sync.WaitGroup
	for id, check := range checks {
		b.node.mu.Lock()
		result := b.healthLog.health[id]
		b.node.mu.Unlock()
		if time.Since(result.at) < check.interval() && result.healthy(check) {
			continue
		}
		probing.Go(func() {
			if err := b.prober.runCheck(ctx, check, s.containers[id].ID); ctx.Err() == nil {
				b.healthLog.recordHealthCheckResult(id, err)
			}
		})
	}
	probing.Wait()
}

func (b *statusBoard) resourceStatus(ctx context.Context, w DesiredResource, s machineSnapshot, check *healthCheck) observedStatus {
	status := observedStatus{ID: w.ID, Type: w.Type}
	item := s.observed.Items[w.ID]
	if isContainerOrService(w.Type) && !item.Ended && b.gate.holds(schema.ModuleOf(w.ID)) {
		status.Phase, status.Message = PhaseStarting, b.gate.describeClosedGate()
		return status
	}
	switch w.Type {
	case schema.TypeContainer:
		b.fillContainerStatus(ctx, &status, w, s, check)
	case schema.TypeService:
		b.fillServiceStatus(&status, w, s, check)
	default:
		status.Phase, status.Drift = PhaseApplied, item.Drift
		if w.Type == schema.TypeArchive {
			status.Digest = w.Digest
		}
		if item.Spec != w.Spec {
			status.Phase, status.Digest = PhaseFailed, ""
		}
	}
	if status.Drift == "" && item.Spec == w.Spec && !item.Unproven {
		status.Drift = b.describeKeptDrift(w, s)
		status.keepsDrift = status.Drift != ""
	}
	status.Message = b.secrets.redactSecrets(w.ID, status.Message)
	status.fault.Output = b.secrets.redactSecrets(w.ID, status.fault.Output)
	return b.withUpdateResult(status, w, item)
}

// describeKeptDrift returns the drift that the host does not repair, because that would delete a file or interrupt a container.
func (b *statusBoard) describeKeptDrift(w DesiredResource, s machineSnapshot) string {
	if w.Type == schema.TypeArchive {
		return b.archives.describeArchiveDrift(w, s)
	}
	if c := s.containers[w.ID]; c.Running() {
		return drift.OfContainer(c, w.Resource)
	}
	return ""
}

// withUpdateResult adds the result of the module's last update to an observed status.
func (b *statusBoard) withUpdateResult(status observedStatus, w DesiredResource, item Item) observedStatus {
	b.node.mu.Lock()
	module := schema.ModuleOf(w.ID)
	f, failed := b.node.modules.get(module).failures[w.ID]
	if blocked, isHeld := b.node.state.Held[w.ID]; isHeld && blocked.Spec == w.Spec {
		f, failed = resourceFailure{cause: blocked.Cause, rolledBack: true}, true
	}
	pending := !b.node.state.hasOutcome(module)
	unproven := item.Unproven && item.Spec == w.Spec && !b.node.modules.get(module).isCleaningUp
	b.node.mu.Unlock()
	switch {
	case failed && f.rolledBack:
		status.Message, status.fault, status.rolledBack = "rolled back: "+f.cause, f.fault, true
	case failed:
		status.Message, status.fault = f.cause, f.fault
		if unproven && item.Running {
			status.Phase = PhaseFailing // the resource is running, but has not passed its health check since it was started
		} else if status.Phase != PhaseRunning && status.Phase != PhaseFailing {
			status.Phase = PhaseFailed
		}
	case unproven && (pending || status.Phase == PhaseRunning), pending && item.Spec != w.Spec && status.Phase != PhaseRunning:
		status.Phase = PhaseStarting
	}
	return status
}

func (b *statusBoard) fillContainerStatus(ctx context.Context, status *observedStatus, w DesiredResource, s machineSnapshot, check *healthCheck) {
	c, ok := s.containers[w.ID]
	if c.Labels[engine.LabelSpec] != w.Spec && b.node.runOnceContainerSucceeded(w) {
		status.Phase = PhaseStopped
		_, status.Digest, _ = strings.Cut(w.Image, "@")
		return
	}
	if !ok {
		status.Phase = PhaseFailed
		return
	}
	v := containerRunState(c)
	if when, manual := stoppedManually(c); manual {
		status.Drift = manualStopMessage(when)
	} else if when, before := b.node.snapshotState().Stopped[w.ID]; before {
		status.Drift = manualStopMessage(when) + ", and started again as declared"
	}
	status.Digest, status.Restarts, status.Since, status.LastExit = c.Reference, c.Restarts, c.Started, v.exitCode
	if _, digest, found := strings.Cut(c.Reference, "@"); found {
		status.Digest = digest
	}
	b.setRuntimePhase(status, w, check, v, b.healthLog.recordRestarts(w.ID, c.ID, v, c.Started), func() string { return b.engine.Tail(ctx, c.ID, 10) })
}

func (b *statusBoard) fillServiceStatus(status *observedStatus, w DesiredResource, s machineSnapshot, check *healthCheck) {
	service, ok := s.services[w.ID]
	if !ok {
		status.Phase = PhaseFailed
		return
	}
	v := serviceRunState(service)
	status.Restarts, status.Since, status.LastExit = service.Restarts, service.Since, service.LastExit
	history := b.healthLog.recordRestarts(w.ID, service.Spec, v, service.Since)
	history.looping = service.Looping // the supervisor knows when each restart happened
	b.setRuntimePhase(status, w, check, v, history, func() string { return b.supervisor.Tail(w.ID) })
}

// setRuntimePhase derives the phase of a container or service from its process state and its latest health check, and
// explains a failure. It calls logTail if the process's output may show why it has exited.
func (b *statusBoard) setRuntimePhase(status *observedStatus, w DesiredResource, check *healthCheck, v runState, history restartHistory, logTail func() string) {
	b.node.mu.Lock()
	result, checked := b.healthLog.health[status.ID]
	b.node.mu.Unlock()
	if v.exitCode != nil {
		status.fault = v.exitFault()
	}
	failedExit := v.exitCode != nil && *v.exitCode != 0
	switch {
	case v.startError != "" && !v.running:
		status.Phase, status.Message, status.fault = PhaseFailed, v.startError, schema.Fault{}
		return
	case v.ended && !failedExit && !mustServe(w.Resource):
		status.Phase, status.fault = PhaseStopped, schema.Fault{}
		return
	case v.ended:
		status.Phase = PhaseFailed
	case !v.running, history.looping:
		status.Phase = PhaseFailing
	case check == nil, result.healthy(check):
		status.Phase = PhaseRunning
	case !checked, check.retries > 0 && !result.passed && time.Since(status.Since) < check.startupTimeout():
		status.Phase = PhaseStarting
	case history.unstable(v), history.crashes > 0 && time.Since(status.Since) < defaultInterval: // the crashes explain the failed check
		status.Phase = PhaseFailing
	default:
		status.Phase, status.Message, status.fault = PhaseFailing, result.err.Error(), schema.Fault{Reason: schema.FaultCheckFailed}
		status.fault.Output = outputOf(result.err)
		return
	}
	switch {
	case status.Failing():
		status.Message, status.fault = v.describeCrashes(), v.exitFault()
		status.fault.Output = formatLogTail(b.secrets.redactSecrets(w.ID, logTail()))
	case history.unstable(v):
		status.Message, status.fault = v.describeCrashes(), v.exitFault()
	}
}

// isModuleReady reports whether some version of a module works. Once a module has worked, only that version's containers and
// services count, so a pending or failed update does not hide that it still runs.
func (b *statusBoard) isModuleReady(module string, statuses []observedStatus, s machineSnapshot) bool {
	release := b.releases.get(module)
	return !slices.ContainsFunc(statuses, func(status observedStatus) bool {
		released := release.findResource(status.ID).Resource
		counts := release == nil || len(release.Resources) == 0 || (isContainerOrService(released.Type) && !released.RunOnce)
		return counts && !status.Ready() && !isServing(b.routes.backends()[status.ID]) && !s.services[status.ID].HandingOver
	})
}
