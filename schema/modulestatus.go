package schema

import (
	"bytes"
	"encoding/json"
	"slices"
	"time"
)

// InventoryModules is a key in a report's inventory. Its value maps each module's name to its [ModuleStatus].
// Read it with [Report.ModuleOutcome] and [Report.ReadyModules].
const InventoryModules = "modules"

// ModuleStatus is the state of one module on a node.
type ModuleStatus struct {
	// Outcome is the module's result for generation [Report.Seen]: applied, rolled-back or failed. It is empty
	// until the module's update has ended.
	Outcome string `json:"outcome,omitempty"`
	Cause   string `json:"cause,omitempty"`
	Fault   Fault  `json:"fault,omitzero"` // the fault behind Cause
	// Warning explains an interruption that the update could not avoid. It is only for display.
	Warning string `json:"warning,omitempty"`
	// Ready is true while a version of the module, not necessarily the declared one, runs and is healthy.
	Ready bool `json:"ready,omitempty"`
	// RefusedGrants holds, by consumer, why this provider refused a login. Refusals do not affect Outcome.
	RefusedGrants map[string]string `json:"refusedGrants,omitempty"`
}

func (r Report) moduleStatuses() (all map[string]ModuleStatus) {
	_ = json.Unmarshal(r.Inventory[InventoryModules], &all) // absent from an older host's report
	return all
}

func (r Report) moduleStatus(module string) (ModuleStatus, bool) {
	status, reported := r.moduleStatuses()[module]
	return status, reported
}

// ModuleOutcome returns the result of updating or removing a module in the given generation or a later one:
// "applied", "rolled-back", "failed", "refused", or "" if there is none yet. The failures of other modules do
// not count. The caller must check the report's epoch.
//
// The host keeps retrying a module that "failed", such as one whose image it could not pull, or whose declaration it
// could not save.
func (r Report) ModuleOutcome(module string, generation int64) (outcome, cause string) {
	return r.Outcomes()(module, generation)
}

// Outcomes is [Report.ModuleOutcome] for one report.
type Outcomes func(module string, generation int64) (outcome, cause string)

// Outcomes decodes the report's inventory once, for many modules.
func (r Report) Outcomes() Outcomes {
	statuses := r.moduleStatuses()
	unsaved := r.Unsaved()
	return func(module string, generation int64) (outcome, cause string) {
		switch {
		case r.Seen >= generation || unsaved.Generation < generation:
			return r.moduleOutcome(statuses, module, generation)
		case unsaved.Changes(module) || r.Seen == 0:
			return "failed", unsaved.Cause
		}
		return r.moduleOutcome(statuses, module, r.Seen) // the node already has this version of the module
	}
}

func (r Report) moduleOutcome(statuses map[string]ModuleStatus, module string, generation int64) (outcome, cause string) {
	status, reported := statuses[module]
	switch {
	case r.Seen < generation && r.Refused >= generation:
		return "refused", r.Cause
	case r.Seen < generation:
		return "", ""
	case reported && status.Outcome != "":
		return status.Outcome, status.Cause
	case r.Applied >= generation:
		return "applied", ""
	case r.Outcome == "" || r.Refused > 0:
		return "", ""
	}
	culprit := r.Failures().Module()
	isOfCulprit := func(s ResourceStatus) bool { return ModuleOf(s.ID) == culprit }
	if !reported && culprit != module && slices.ContainsFunc(r.Resources, isOfCulprit) {
		return "applied", "" // the host has removed the module, or never had it
	}
	return r.Outcome, r.Cause // the host failed before it reached the module
}

// RefusedGrants returns [ModuleStatus.RefusedGrants] for a provider.
func (r Report) RefusedGrants(provider string) map[string]string {
	status, _ := r.moduleStatus(provider)
	return status.RefusedGrants
}

// ModuleWarning returns [ModuleStatus.Warning] for a module.
func (r Report) ModuleWarning(module string) string {
	if !bytes.Contains(r.Inventory[InventoryModules], []byte(`"warning"`)) { // saves decoding the section for each module
		return ""
	}
	status, _ := r.moduleStatus(module)
	return status.Warning
}

// ReadyModules reports, for each module in the report, whether a version of it runs on the node and is healthy.
// The caller must check that the report is recent.
func (r Report) ReadyModules() map[string]bool {
	ready := map[string]bool{}
	for _, status := range r.Resources {
		module := ModuleOf(status.ID)
		others, seen := ready[module]
		ready[module] = status.Ready() && (others || !seen)
	}
	for module, status := range r.moduleStatuses() {
		ready[module] = status.Ready
	}
	return ready
}

// Ready reports whether the resource is in place, runs and is healthy, or has exited successfully and need not serve.
func (s ResourceStatus) Ready() bool {
	return s.Phase == "applied" || s.Phase == "running" || s.Phase == "stopped"
}

// InventoryRepairs is the key in a report's inventory that lists the latest [Repair] values, oldest first.
const InventoryRepairs = "repairs"

// Repair records that a host restored a resource to its declared state without being asked to.
type Repair struct {
	// Number increases with each repair on the node, but not necessarily by one.
	Number   int64     `json:"number"`
	Time     time.Time `json:"time"`
	Resource string    `json:"resource"`
	Action   string    `json:"action"` // create, update, start or restart
	Cause    string    `json:"cause"`
}

// InventoryWaits is a key in a report's inventory. Read it with [Report.Waits].
const InventoryWaits = "waits"

// Waits returns, by module, what its update has been waiting for. Each value completes the sentence "it waits for", and is only for
// display. Short waits are left out, and older hosts report none.
func (r Report) Waits() (waits map[string]string) {
	_ = json.Unmarshal(r.Inventory[InventoryWaits], &waits) // absent if nothing waits
	return waits
}
