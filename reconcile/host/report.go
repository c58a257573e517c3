package host

import (
	"context"
	"fmt"
	"runtime"
	"slices"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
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

// Report returns the node's last observed status. Each call increments the report's sequence number.
func (h *Host) Report(ctx context.Context) schema.Report { return h.reporter.report(ctx) }

// reporter assembles the reports from what the other parts have observed.
type reporter struct {
	*environment
	address      *addressWatch
	devices      *deviceInventory
	firewall     *firewallState
	gate         *dataGate
	ingressTable *ingressTable
	inventory    *inventoryReader
	node         *nodeState
	prefetcher   *imagePrefetcher
	protection   *protection
	releases     *lastGoodStore
	routes       *backendRouter
	runners      *runner.Set
	site         *siteRelay
	written      *writtenFiles
}

func (rp *reporter) report(ctx context.Context) schema.Report {
	rp.node.updateState(func(s *state) {
		s.Sequence++
		rp.gate.recordServing(s)
	})
	capabilities, devices := rp.inventory.detectCapabilities(ctx), rp.devices.listDevices()
	var images []string
	if slices.Contains(capabilities, schema.CapabilityContainers) {
		images = rp.prefetcher.pulledImages(ctx)
	}
	capacity, diskFree := readCapacity("", rp.layout.State), files.FreeSpace(rp.layout.State)
	used := rp.inventory.measureUsage(capacity, diskFree)
	errorRates := rp.routes.readErrorRates(ctx)
	rp.node.mu.Lock()
	defer rp.node.mu.Unlock()
	statuses := rp.node.modules.allStatuses(rp.node.declaration)
	r := schema.Report{
		Schema: schema.Version, Node: rp.cfg.Node, Epoch: rp.node.state.Epoch, Seen: rp.node.state.Seen,
		Applied: rp.node.state.Applied, AppliedHash: rp.node.state.AppliedHash, Sequence: rp.node.state.Sequence,
		Outcome: rp.node.state.Outcome, Cause: rp.node.state.Cause,
		Resources: make([]schema.ResourceStatus, 0, len(statuses)), Capabilities: capabilities,
		Agent: schema.Agent{
			Version: rp.cfg.Version, Schema: schema.Version, Clock: clock.Now().UTC(),
			Platform: runtime.GOOS + "/" + runtime.GOARCH, Address: rp.cfg.Address,
			DiskFree: diskFree, MemoryFree: availableMemory(),
		},
	}
	setInventory(&r, schema.InventoryProtocol, schema.Protocol)
	setInventory(&r, schema.InventoryDevices, devices)
	setInventory(&r, schema.InventoryCapacity, capacity.Capacity)
	setInventory(&r, schema.InventoryUsage, used)
	if len(rp.node.directories) > 0 {
		setInventory(&r, projectdir.InventoryKey, rp.node.directories)
	}
	if rp.node.volumes != nil {
		setInventory(&r, schema.InventoryVolumes, rp.node.volumes)
	}
	if manifests := rp.releases.manifestDigests(rp.node.state.Held); len(manifests) > 0 || (rp.node.state.Outcome != "" && rp.node.surveyed) {
		setInventory(&r, schema.InventoryReleases, manifests)
	}
	setInventory(&r, schema.InventoryModules, rp.node.moduleStatuses())
	if errorRates = rp.node.withTrials(errorRates); len(errorRates) > 0 {
		setInventory(&r, errorrate.InventoryKey, errorRates)
	}
	if waits := rp.runners.Waits(); len(waits) > 0 {
		setInventory(&r, schema.InventoryWaits, waits)
	}
	if len(rp.node.state.Repairs) > 0 {
		setInventory(&r, schema.InventoryRepairs, rp.node.state.Repairs)
	}
	if d := rp.node.declaration; d != nil && d.Epoch < rp.node.state.Epoch {
		setInventory(&r, recovery.InventoryKey, d.Generation)
	}
	rp.ingressTable.reportIngress(&r)
	rp.inventory.reportDataGenerations(&r)
	rp.gate.reportGate(&r)
	rp.protection.reportPressure(&r)
	rp.written.reportWrittenFiles(&r)
	rp.firewall.reportFirewall(&r)
	rp.address.reportLostAddress(&r)
	rp.inventory.reportClusterStatus(&r)
	rp.inventory.reportDatabaseConnections(&r)
	rp.site.reportNetboot(&r)
	rp.inventory.reportMissingAgents(&r)
	rp.devices.reportGPUFaults(&r)
	if images != nil {
		setInventory(&r, schema.InventoryImages, images)
	}
	if rp.node.unsaved != nil {
		setInventory(&r, schema.InventoryUnsaved, rp.node.unsaved.status)
	}
	failures, faults := schema.Failures{Resource: rp.node.state.FailedResource}, map[string]schema.Fault{}
	for _, status := range statuses {
		r.Resources = append(r.Resources, status.ResourceStatus)
		if status.fault != (schema.Fault{}) {
			faults[status.ID] = status.fault
		}
		if status.rolledBack {
			failures.RolledBack = append(failures.RolledBack, status.ID)
		}
	}
	if r.Refused = rp.node.state.Refused; r.Refused > 0 {
		r.Outcome, r.Cause, failures.Resource = OutcomeRefused, rp.node.state.RefusedCause, ""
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
