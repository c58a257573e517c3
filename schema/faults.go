package schema

import (
	"encoding/json"
	"slices"
)

// InventoryFaults is a key in [Report.Inventory]. Its value maps a resource's ID to the [Fault] behind the resource's
// message. For a resource without a message, the fault describes its last exit.
const InventoryFaults = "faults"

// Fault is the cause of a failure, for programs. The message that it accompanies describes it for people.
type Fault struct {
	Reason      string `json:"reason,omitempty"`      // the kind of failure
	ExitCode    *int   `json:"exitCode,omitempty"`    // the process's last exit code, if known
	MemoryLimit int64  `json:"memoryLimit,omitempty"` // in bytes, for OutOfMemory; zero means no limit
	// OtherPort is a port that the container listens on, if it does not listen on that of its route.
	OtherPort int `json:"otherPort,omitempty"`
	// Output is the end of the application's log. If it has several lines, the first repeats the one that most likely
	// states the cause. The API returns it only to callers that have mesh:resources:logs on the module.
	Output string `json:"output,omitempty"`
}

// The values of [Fault.Reason]. Hosts report the first six.
const (
	FaultOutOfMemory    = "OutOfMemory" // the container engine reports that the kernel killed it
	FaultExited         = "Exited"
	FaultCheckFailed    = "CheckFailed"
	FaultServerErrors   = "ServerErrors" // too many of its requests fail
	FaultDiskFull       = "DiskFull"
	FaultDownloadFailed = "DownloadFailed" // of an image or archive
	FaultJobFailed      = "JobFailed"
	FaultNodeLost       = "NodeLost"
	FaultNoNode         = "NoNode"
	FaultOther          = "Other"
)

// Faults returns the report's section on faults, keyed by resource ID.
func (r Report) Faults() (all map[string]Fault) {
	_ = json.Unmarshal(r.Inventory[InventoryFaults], &all) // absent from an excerpt
	return all
}

// ModuleFault returns the fault that best explains why a module fails or was not updated, or the zero value.
func (r Report) ModuleFault(module string) Fault {
	if unsaved := r.Unsaved(); unsaved.Changes(module) {
		return unsaved.Fault
	}
	if status, _ := r.moduleStatus(module); status.Fault != (Fault{}) {
		return status.Fault
	}
	failures := r.Failures()
	id := failures.Blame(r.Resources, module).ID
	if id == "" && failures.Module() == module {
		id = failures.Resource
	}
	return r.Faults()[id]
}

// InventoryUnsaved is the key in [Report.Inventory] for an [UnsavedDeclaration], while there is one.
const InventoryUnsaved = "unsaved"

// UnsavedDeclaration is the newest declaration that a host has received, if the host cannot write it to its disk. The
// host keeps retrying, and meanwhile runs generation [Report.Seen].
type UnsavedDeclaration struct {
	Generation int64    `json:"generation"`
	Modules    []string `json:"modules,omitempty"` // those that the declaration adds, changes or removes
	Cause      string   `json:"cause"`
	Fault      Fault    `json:"fault,omitzero"`
}

// Changes reports whether the declaration would change a module.
func (u UnsavedDeclaration) Changes(module string) bool { return slices.Contains(u.Modules, module) }

// Unsaved returns the declaration that the host cannot save, or the zero value.
func (r Report) Unsaved() (unsaved UnsavedDeclaration) {
	if section := r.Inventory[InventoryUnsaved]; section != nil && json.Unmarshal(section, &unsaved) != nil {
		return UnsavedDeclaration{}
	}
	return unsaved
}
