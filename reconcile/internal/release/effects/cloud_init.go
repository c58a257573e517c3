package effects

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

const causeNoAgent = "the guest did not start Mesh's agent"

func unknownCloudInit(resource, node, cause string) api.PlanWarning {
	module := schema.ModuleOf(resource)
	return api.PlanWarning{Module: module, Message: fmt.Sprintf(
		"cloud-init's result in %s on %s is unknown, because %s; mesh logs %s shows the boot", resource, node, cause, module)}
}

// explainUncheckedCloudInit returns why a host does not wait for the result of a VM's user data, or "" if it does or r has none.
func explainUncheckedCloudInit(r schema.Resource) string {
	switch config, isVM := vm.ConfigOf(r); {
	case !isVM, config.Sandbox, len(r.Files) == 0:
		return ""
	case r.Health == nil, r.Health.Disable:
		return "the VM's health check is disabled"
	case !config.Agent:
		return "an earlier release built the VM (run mesh build mesh-qemu, and deploy it again)"
	}
	return ""
}

// uncheckedCloudInitWarnings warns of each VM that the changes would boot without waiting for cloud-init.
func uncheckedCloudInitWarnings(changes []api.Change, after *schema.Declaration) (warnings []api.PlanWarning) {
	for _, r := range after.Resources {
		boots := func(c api.Change) bool { return c.Resource == r.ID && c.Action != "update" }
		if cause := explainUncheckedCloudInit(r); cause != "" && slices.ContainsFunc(changes, boots) {
			warnings = append(warnings, unknownCloudInit(r.ID, after.Node, cause))
		}
	}
	return warnings
}

// CloudInitWarnings warns of each of the VMs that a node has applied without cloud-init's result.
func CloudInitWarnings(node string, machines []schema.Resource, report schema.Report) (warnings []string) {
	withoutAgent := decodeVMsWithoutAgent(report.Inventory[vm.InventoryNoAgent])
	for _, r := range machines {
		cause := explainUncheckedCloudInit(r)
		if slices.Contains(withoutAgent, r.ID) {
			cause = causeNoAgent
		}
		if cause != "" {
			warnings = append(warnings, unknownCloudInit(r.ID, node, cause).Message)
		}
	}
	return warnings
}

// NoAgentWarnings warns of each VM in a report's section [vm.InventoryNoAgent].
func NoAgentWarnings(node string, section json.RawMessage) (warnings []api.PlanWarning) {
	for _, resource := range decodeVMsWithoutAgent(section) {
		warnings = append(warnings, unknownCloudInit(resource, node, causeNoAgent))
	}
	return warnings
}

func decodeVMsWithoutAgent(section json.RawMessage) (resources []string) {
	_ = json.Unmarshal(section, &resources) // most reports have no such section
	return resources
}
