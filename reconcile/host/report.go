package host

import (
	"context"
	"fmt"
	"runtime"
	"slices"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/recovery"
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
func (h *Host) Report(ctx context.Context) schema.Report {
	h.node.updateState(func(s *state) {
		s.Sequence++
		h.gate.recordServing(s)
	})
	capabilities, devices := h.inventory.detectCapabilities(ctx), h.devices.listDevices()
	var images []string
	if slices.Contains(capabilities, schema.CapabilityContainers) {
		images = h.prefetcher.pulledImages(ctx)
	}
	capacity, diskFree := readCapacity("", h.layout.State), files.FreeSpace(h.layout.State)
	used := h.inventory.measureUsage(capacity, diskFree)
	h.node.mu.Lock()
	defer h.node.mu.Unlock()
	statuses := h.node.modules.allStatuses(h.node.declaration)
	r := schema.Report{
		Schema: schema.Version, Node: h.cfg.Node, Epoch: h.node.state.Epoch, Seen: h.node.state.Seen,
		Applied: h.node.state.Applied, AppliedHash: h.node.state.AppliedHash, Sequence: h.node.state.Sequence,
		Outcome: h.node.state.Outcome, Cause: h.node.state.Cause,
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
	if h.node.volumes != nil {
		setInventory(&r, schema.InventoryVolumes, h.node.volumes)
	}
	if manifests := h.releases.manifestDigests(h.node.state.Held); len(manifests) > 0 || (h.node.state.Outcome != "" && h.node.surveyed) {
		setInventory(&r, schema.InventoryReleases, manifests)
	}
	setInventory(&r, schema.InventoryModules, h.node.moduleStatuses())
	if waits := h.runners.Waits(); len(waits) > 0 {
		setInventory(&r, schema.InventoryWaits, waits)
	}
	if len(h.node.state.Repairs) > 0 {
		setInventory(&r, schema.InventoryRepairs, h.node.state.Repairs)
	}
	if d := h.node.declaration; d != nil && d.Epoch < h.node.state.Epoch {
		setInventory(&r, recovery.InventoryKey, d.Generation)
	}
	h.ingressTable.reportIngress(&r)
	h.inventory.reportDataGenerations(&r)
	h.gate.reportGate(&r)
	h.protection.reportPressure(&r)
	h.written.reportWrittenFiles(&r)
	h.firewall.reportFirewall(&r)
	h.address.reportLostAddress(&r)
	h.inventory.reportClusterStatus(&r)
	h.inventory.reportDatabaseConnections(&r)
	h.site.reportNetboot(&r)
	h.inventory.reportMissingAgents(&r)
	h.devices.reportGPUFaults(&r)
	if images != nil {
		setInventory(&r, schema.InventoryImages, images)
	}
	if h.node.unsaved != nil {
		setInventory(&r, schema.InventoryUnsaved, h.node.unsaved.status)
	}
	failures, faults := schema.Failures{Resource: h.node.state.FailedResource}, map[string]schema.Fault{}
	for _, status := range statuses {
		r.Resources = append(r.Resources, status.ResourceStatus)
		if status.fault.Reason != "" {
			faults[status.ID] = status.fault
		}
		if status.rolledBack {
			failures.RolledBack = append(failures.RolledBack, status.ID)
		}
	}
	if r.Refused = h.node.state.Refused; r.Refused > 0 {
		r.Outcome, r.Cause, failures.Resource = OutcomeRefused, h.node.state.RefusedCause, ""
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
