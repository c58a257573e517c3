package schema

import (
	"encoding/json"
	"slices"
	"strings"
)

// InventoryFailures is the key in [Report.Inventory] for the node's [Failures]. Older hosts omit it, so read it with
// [Report.Failures]. It is not a field of the report, because older controllers reject reports with unknown fields.
const InventoryFailures = "failures"

// Failures identifies the resources that a report's messages are about.
type Failures struct {
	// Resource is the ID of the resource whose failure [Report.Cause] describes. It is empty if there is no cause,
	// or if the cause concerns the whole node.
	Resource string `json:"resource,omitempty"`
	// RolledBack lists the IDs of the resources whose update was rolled back.
	RolledBack []string `json:"rolledBack,omitempty"`
}

// Module returns the module of [Failures.Resource], or "".
func (f Failures) Module() string { return ModuleOf(f.Resource) }

// IsRolledBack reports whether the update of a resource was rolled back.
func (f Failures) IsRolledBack(id string) bool { return slices.Contains(f.RolledBack, id) }

// Blame returns the resource whose message best explains a module's failure, or the zero value if none has a message.
func (f Failures) Blame(resources []ResourceStatus, module string) (blamed ResourceStatus) {
	for _, status := range resources {
		switch {
		case status.Message == "" || ModuleOf(status.ID) != module:
		case status.ID == f.Resource: // the module's other resources were only rolled back
			return status
		case blamed.ID == "", status.Failing() && !blamed.Failing():
			blamed = status
		}
	}
	return blamed
}

// Failures returns the report's section on failures, or infers it if an older host sent the report.
func (r Report) Failures() Failures {
	var f Failures
	if json.Unmarshal(r.Inventory[InventoryFailures], &f) != nil {
		return r.inferFailures()
	}
	if r.Cause == "" { // a reader may have cleared an outdated cause
		f.Resource = ""
	}
	return f
}

// inferFailures reads the messages of hosts that send no [InventoryFailures]. No other code may interpret them.
func (r Report) inferFailures() Failures {
	var f Failures
	if id, _, found := strings.Cut(r.Cause, ": "); found && strings.Contains(id, "/") && !strings.Contains(id, " ") {
		f.Resource = id
	}
	for _, status := range r.Resources {
		for _, prefix := range []string{"rolled back: ", "put back: ", "put back with "} { // the first release wrote "put back"
			if strings.HasPrefix(status.Message, prefix) {
				f.RolledBack = append(f.RolledBack, status.ID)
			}
		}
	}
	return f
}
