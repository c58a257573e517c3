package host

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/recovery"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/drift"
	"github.com/mesh-control/mesh/schema"
)

// Phases of a resource, as they appear in a report.
const (
	PhaseApplied  = "applied"
	PhaseRunning  = "running"
	PhaseStarting = "starting"
	PhaseFailing  = "failing"
	PhaseFailed   = "failed"
	PhaseStopped  = "stopped"
)

// observedStatus is a resource's status, with the facts that a report carries in its inventory.
type observedStatus struct {
	schema.ResourceStatus
	rolledBack bool
	keepsDrift bool // the host only reports the drift, and no push repairs it
	fault      schema.Fault
}

// probeResult is the latest result of a resource's health check.
type probeResult struct {
	at       time.Time
	err      error
	failures int  // consecutive failures
	passed   bool // the health check has passed at least once since the host started the resource
}

// refreshStatuses runs the health checks that are due, and stores the statuses of all modules and the volumes for the next report.
func (h *Host) refreshStatuses(ctx context.Context) {
	d := h.currentDeclaration()
	if d == nil {
		return
	}
	modules, listing := h.listNode(ctx)
	h.mu.Lock()
	for module, record := range h.modules {
		if len(record.statuses) > 0 && !slices.Contains(modules, module) {
			modules = append(modules, module)
		}
	}
	h.mu.Unlock()
	var refreshing sync.WaitGroup
	for _, module := range modules {
		refreshing.Go(func() { h.refreshModule(ctx, module, listing.of(module), true) })
	}
	refreshing.Wait()
}

// refreshModule stores the statuses of a module's resources for the next report. Without runChecks it uses the last result of each
// health check. If listing is nil, it lists the module's containers and the volumes.
func (h *Host) refreshModule(ctx context.Context, module string, listing *containerListing, runChecks bool) {
	if h.currentDeclaration() == nil {
		return
	}
	if listing == nil {
		listing = h.listModule(ctx, module)
	}
	if overtaken := h.observeStatuses(ctx, module, listing, runChecks); overtaken && ctx.Err() == nil {
		h.observeStatuses(ctx, module, h.listModule(ctx, module), false)
	}
}

// observeStatuses observes a module once. It stores nothing if a later observation or a newer part has overtaken it.
func (h *Host) observeStatuses(ctx context.Context, module string, listing *containerListing, runChecks bool) (overtaken bool) {
	d, rollbacks := h.currentDeclaration(), h.rolledBackModules()
	node := h.withRollbacks(d.Resources, rollbacks)
	wanted := h.resolveModule(node, module, rollbacks)
	s, err := h.observeModule(ctx, module, wanted, listing)
	if err != nil {
		return false
	}
	checks := h.runningHealthChecks(wanted, s, newPathResolver(h.layout, node))
	if runChecks {
		h.runDueHealthChecks(ctx, checks, s)
	}
	var statuses []observedStatus
	for _, w := range wanted {
		statuses = append(statuses, h.resourceStatus(ctx, w, s, checks[w.ID]))
	}
	for _, r := range resourcesOf(d.Resources, module) {
		if _, ok := findResourceByID(wanted, r.ID); !ok { // the module was rolled back to a version without this resource
			missing := observedStatus{ResourceStatus: schema.ResourceStatus{ID: r.ID, Type: r.Type, Phase: PhaseFailed}}
			statuses = append(statuses, h.withUpdateResult(missing, DesiredResource{Resource: r}, Item{}))
		}
	}
	ready := h.isModuleReady(module, statuses, s)
	h.mu.Lock()
	defer h.mu.Unlock()
	record := h.modules.get(module)
	if ctx.Err() != nil || listing.started.Before(record.observedAt) {
		return true
	}
	record.observedAt = listing.started
	record.workloads = runningWorkloads(wanted, s)
	if !reflect.DeepEqual(record.statuses, statuses) || record.ready != ready {
		record.statuses = statuses
		record.ready = ready
		trySignal(h.reportDue)
	}
	return false
}

// runningHealthChecks returns the health checks of all running resources, by resource ID.
func (h *Host) runningHealthChecks(wanted []DesiredResource, s machineSnapshot, p pathResolver) map[string]*healthCheck {
	checks := map[string]*healthCheck{}
	for _, w := range wanted {
		item, c := s.observed.Items[w.ID], s.containers[w.ID]
		if released := h.releases.findResource(w.ID); item.Spec != w.Spec && item.Spec == released.Spec {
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
func (h *Host) runDueHealthChecks(ctx context.Context, checks map[string]*healthCheck, s machineSnapshot) {
	var probing sync.WaitGroup
	for id, check := range checks {
		h.mu.Lock()
		result := h.health[id]
		h.mu.Unlock()
		if time.Since(result.at) < check.interval() && result.healthy(check) {
			continue
		}
		probing.Go(func() {
			if err := h.prober.runCheck(ctx, check, s.containers[id].ID); ctx.Err() == nil {
				h.recordHealthCheckResult(id, err)
			}
		})
	}
	probing.Wait()
}

func (m probeResult) healthy(check *healthCheck) bool {
	return m.passed && m.failures < max(1, check.retries)
}

func (h *Host) recordHealthCheckResult(id string, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.health[id] = h.health[id].followedBy(err)
}

// followedBy returns the result after one more check, which returned err.
func (m probeResult) followedBy(err error) probeResult {
	if err == nil {
		return probeResult{at: time.Now(), passed: true}
	}
	return probeResult{at: time.Now(), err: err, passed: m.passed, failures: m.failures + 1}
}

func (h *Host) resourceStatus(ctx context.Context, w DesiredResource, s machineSnapshot, check *healthCheck) observedStatus {
	status := observedStatus{ResourceStatus: schema.ResourceStatus{ID: w.ID, Type: w.Type}}
	item := s.observed.Items[w.ID]
	if isContainerOrService(w.Type) && !item.Ended && h.gate.holds(schema.ModuleOf(w.ID)) {
		status.Phase, status.Message = PhaseStarting, h.describeClosedGate()
		return status
	}
	switch w.Type {
	case schema.TypeContainer:
		h.fillContainerStatus(ctx, &status, w, s, check)
	case schema.TypeService:
		h.fillServiceStatus(&status, w, s, check)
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
		status.Drift = h.describeKeptDrift(w, s)
		status.keepsDrift = status.Drift != ""
	}
	status.Message = h.secrets.redactSecrets(w.ID, status.Message)
	return h.withUpdateResult(status, w, item)
}

// describeKeptDrift returns the drift that the host does not repair, because that would delete a file or interrupt a container.
func (h *Host) describeKeptDrift(w DesiredResource, s machineSnapshot) string {
	if w.Type == schema.TypeArchive {
		return h.describeArchiveDrift(w, s)
	}
	if c := s.containers[w.ID]; c.Running() {
		return drift.OfContainer(c, w.Resource)
	}
	return ""
}

// withUpdateResult adds the result of the module's last update to an observed status.
func (h *Host) withUpdateResult(status observedStatus, w DesiredResource, item Item) observedStatus {
	h.mu.Lock()
	module := schema.ModuleOf(w.ID)
	f, failed := h.modules.get(module).failures[w.ID]
	if blocked, isHeld := h.state.Held[w.ID]; isHeld && blocked.Spec == w.Spec {
		f, failed = resourceFailure{cause: blocked.Cause, rolledBack: true}, true
	}
	pending := !h.state.hasOutcome(module)
	h.mu.Unlock()
	unproven := item.Unproven && item.Spec == w.Spec
	switch {
	case failed && f.rolledBack:
		// Older controllers recognise a rollback by this prefix.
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

func (h *Host) fillContainerStatus(ctx context.Context, status *observedStatus, w DesiredResource, s machineSnapshot, check *healthCheck) {
	c, ok := s.containers[w.ID]
	if c.Labels[engine.LabelSpec] != w.Spec && h.runOnceContainerSucceeded(w) {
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
	} else if when, before := h.snapshotState().Stopped[w.ID]; before {
		status.Drift = manualStopMessage(when) + ", and started again as declared"
	}
	status.Digest, status.Restarts, status.Since, status.LastExit = c.Reference, c.Restarts, c.Started, v.exitCode
	if _, digest, found := strings.Cut(c.Reference, "@"); found {
		status.Digest = digest
	}
	h.setRuntimePhase(status, w, check, v, h.recordRestarts(w.ID, c.ID, v, c.Started), func() string { return h.engine.Tail(ctx, c.ID, 10) })
}

func (h *Host) fillServiceStatus(status *observedStatus, w DesiredResource, s machineSnapshot, check *healthCheck) {
	service, ok := s.services[w.ID]
	if !ok {
		status.Phase = PhaseFailed
		return
	}
	v := serviceRunState(service)
	status.Restarts, status.Since, status.LastExit = service.Restarts, service.Since, service.LastExit
	history := h.recordRestarts(w.ID, service.Spec, v, service.Since)
	history.looping = service.Looping // the supervisor knows when each restart happened
	h.setRuntimePhase(status, w, check, v, history, func() string { return h.supervisor.Tail(w.ID) })
}

// setRuntimePhase derives the phase of a container or service from its process state and its latest health check, and
// explains a failure. It calls logTail if the process's output may show why it has exited.
func (h *Host) setRuntimePhase(status *observedStatus, w DesiredResource, check *healthCheck, v runState, history restartHistory, logTail func() string) {
	h.mu.Lock()
	result, checked := h.health[status.ID]
	h.mu.Unlock()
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
	case history.unstable(v): // the crashes explain the failed check
		status.Phase = PhaseFailing
	default:
		status.Phase, status.Message, status.fault = PhaseFailing, result.err.Error(), schema.Fault{Reason: schema.FaultCheckFailed}
		return
	}
	switch {
	case status.Failing():
		status.Message, status.fault = withLogTail(errors.New(v.describeCrashes()), logTail()).Error(), v.exitFault()
	case history.unstable(v):
		status.Message, status.fault = v.describeCrashes(), v.exitFault()
	}
}

// Report returns the node's last observed status. Each call increments the report's sequence number.
func (h *Host) Report(ctx context.Context) schema.Report {
	h.updateState(func(s *state) {
		s.Sequence++
		h.recordServing(s)
	})
	capabilities, devices := h.detectCapabilities(ctx), h.listDevices()
	var images []string
	if slices.Contains(capabilities, schema.CapabilityContainers) {
		images = h.pulledImages(ctx)
	}
	capacity, diskFree := readCapacity("", h.layout.State), files.FreeSpace(h.layout.State)
	used := h.measureUsage(capacity, diskFree)
	h.mu.Lock()
	defer h.mu.Unlock()
	statuses := h.modules.allStatuses(h.declaration)
	r := schema.Report{
		Schema: schema.Version, Node: h.cfg.Node, Epoch: h.state.Epoch, Seen: h.state.Seen,
		Applied: h.state.Applied, AppliedHash: h.state.AppliedHash, Sequence: h.state.Sequence,
		Outcome: h.state.Outcome, Cause: h.state.Cause,
		Resources: make([]schema.ResourceStatus, 0, len(statuses)), Capabilities: capabilities,
		Agent: schema.Agent{
			Version: h.cfg.Version, Schema: schema.Version, Clock: clock.Now().UTC(),
			Platform: runtime.GOOS + "/" + runtime.GOARCH, Address: h.cfg.Address,
			DiskFree: diskFree, MemoryFree: availableMemory(),
		},
	}
	setInventory(&r, schema.InventoryDevices, devices)
	setInventory(&r, schema.InventoryCapacity, capacity.Capacity)
	setInventory(&r, schema.InventoryUsage, used)
	if h.volumes != nil {
		setInventory(&r, schema.InventoryVolumes, h.volumes)
	}
	if manifests := h.releases.manifestDigests(h.state.Held); len(manifests) > 0 || (h.state.Outcome != "" && h.surveyed) {
		setInventory(&r, schema.InventoryReleases, manifests)
	}
	setInventory(&r, schema.InventoryModules, h.moduleStatuses())
	if waits := h.runners.Waits(); len(waits) > 0 {
		setInventory(&r, schema.InventoryWaits, waits)
	}
	if len(h.state.Repairs) > 0 {
		setInventory(&r, schema.InventoryRepairs, h.state.Repairs)
	}
	if d := h.declaration; d != nil && d.Epoch < h.state.Epoch {
		setInventory(&r, recovery.InventoryKey, d.Generation)
	}
	h.reportIngress(&r)
	h.reportDataGenerations(&r)
	h.reportGate(&r)
	h.reportPressure(&r)
	h.reportWrittenFiles(&r)
	h.reportFirewall(&r)
	h.reportLostAddress(&r)
	h.reportClusterStatus(&r)
	h.reportDatabaseConnections(&r)
	h.reportNetboot(&r)
	h.reportMissingAgents(&r)
	h.reportGPUFaults(&r)
	if images != nil {
		setInventory(&r, schema.InventoryImages, images)
	}
	if h.unsaved != nil {
		setInventory(&r, schema.InventoryUnsaved, h.unsaved.status)
	}
	failures, faults := schema.Failures{Resource: h.state.FailedResource}, map[string]schema.Fault{}
	for _, status := range statuses {
		r.Resources = append(r.Resources, status.ResourceStatus)
		if status.fault.Reason != "" {
			faults[status.ID] = status.fault
		}
		if status.rolledBack {
			failures.RolledBack = append(failures.RolledBack, status.ID)
		}
	}
	if r.Refused = h.state.Refused; r.Refused > 0 {
		r.Outcome, r.Cause, failures.Resource = OutcomeRefused, h.state.RefusedCause, ""
	}
	setInventory(&r, schema.InventoryFailures, failures)
	setInventory(&r, schema.InventoryFaults, faults)
	return r
}

// Summary formats a report as one line.
func Summary(r schema.Report) string {
	running := 0
	for _, resource := range r.Resources {
		if resource.Ready() {
			running++
		}
	}
	pass := "nothing to apply yet"
	if r.Outcome != "" {
		pass = "last pass " + r.Outcome
	}
	if unsaved := r.Unsaved(); unsaved.Cause != "" {
		pass += fmt.Sprintf("; generation %d is waiting: %s", unsaved.Generation, unsaved.Cause)
	}
	return fmt.Sprintf("%s: generation %d applied, %d seen, %d of %d resources healthy, %s",
		r.Node, r.Applied, r.Seen, running, len(r.Resources), pass)
}
