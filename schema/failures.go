package schema

import (
	"encoding/json"
	"slices"
)

// InventoryFailures is the key in [Report.Inventory] for the node's [Failures].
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

// Failures returns the report's section on failures.
func (r Report) Failures() Failures {
	var f Failures
	_ = json.Unmarshal(r.Inventory[InventoryFailures], &f) // absent from an excerpt

	if r.Cause == "" { // a reader may have cleared an outdated cause
		f.Resource = ""
	}
	return f
}
