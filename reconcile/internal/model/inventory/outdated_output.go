package inventory

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// separateOutput returns an outdated host's report with the application output moved from its messages to [schema.Fault.Output].
func separateOutput(r schema.Report) schema.Report {
	faults := map[string]schema.Fault{}
	maps.Copy(faults, r.Faults())
	move := func(id, text string) string {
		message, output := schema.CutOutput(text)
		if fault := faults[id]; output != "" && fault.Output == "" && id != "" {
			fault.Output = output
			faults[id] = fault
		}
		return message
	}
	r.Resources = slices.Clone(r.Resources)
	for i, status := range r.Resources {
		// After a restore, a host can be from before 0.3. It reports no faults, and describes a crash with the end of the log.
		if r.Inventory[schema.InventoryFaults] == nil && status.Phase == "failing" {
			status.Message = schema.JoinOutput("process does not stay up", status.Message)
		}
		r.Resources[i].Message = move(status.ID, status.Message)
	}
	r.Cause = move(r.Failures().Resource, r.Cause)

	inventory := map[string]json.RawMessage{}
	maps.Copy(inventory, r.Inventory)
	inventory[schema.InventoryFaults], _ = json.Marshal(faults) // these types always marshal
	var modules map[string]schema.ModuleStatus
	if json.Unmarshal(inventory[schema.InventoryModules], &modules) == nil {
		for module, status := range modules {
			cause, output := schema.CutOutput(status.Cause)
			status.Cause = cause
			status.Fault.Output = cmp.Or(output, status.Fault.Output)
			modules[module] = status
		}
		inventory[schema.InventoryModules], _ = json.Marshal(modules)
	}
	r.Inventory = inventory
	return r
}
