package compose

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// HostOutdatedError refuses something on a node for which [Node.HostOutdated] is set.
func HostOutdatedError(node string) *api.Error {
	return &api.Error{
		Code: api.CodeUnsupported, Reason: api.ReasonHostOutdated, Subject: node,
		Message: "mesh-host on " + node + " is from an earlier release, so the node gets no deploys or backups",
		Remedy:  UpgradeCommands("host", node),
	}
}

// UpgradeCommands returns the commands that give a node the newest build of a module, and release no other module.
func UpgradeCommands(module, node string) string {
	return fmt.Sprintf("mesh build %s && mesh assign %[1]s --node %s --latest && mesh deploy %[1]s --no-build", module, node)
}

// checkHostCurrent holds back a module that would change on an outdated host. One field that the host does not know would make it
// refuse the whole declaration, and so its own upgrade.
func (c *composer) checkHostCurrent(placed Placed, resources []schema.Resource) []api.Blocked {
	module := placed.Assignment.Module
	if !c.node.HostOutdated || c.input.Mesh.Reverts || slices.Contains(schema.UpgradeModules, module) {
		return nil
	}
	manifest, _ := c.input.Mesh.Manifest(placed.Assignment)
	if previous := c.input.Previous; previous != nil && previous.Modules[module] == manifest.Digest {
		if maps.Equal(c.encodeModule(module, previous.Resources), c.encodeModule(module, resources)) {
			return nil
		}
	}
	refusal := HostOutdatedError(c.node.Name)
	return []api.Blocked{{Module: module, Reason: refusal.Reason, Message: refusal.Message, Remedy: refusal.Remedy}}
}

// DeclaredProtocol returns the [schema.Protocol] that a module's resources declare, or 0 if they have none.
func DeclaredProtocol(module string, resources []schema.Resource) int {
	for _, resource := range resources {
		if protocol, err := strconv.Atoi(resource.Env["MESH_PROTOCOL"]); err == nil && schema.ModuleOf(resource.ID) == module {
			return protocol
		}
	}
	return 0
}

// checkControlPlaneCurrent holds back the database's programs of an earlier release once the finishing migrations have run.
func (c *composer) checkControlPlaneCurrent(module string, resources []schema.Resource) []api.Blocked {
	usesDatabase := module == "controller" || module == "catalogue"
	if !usesDatabase || DeclaredProtocol(module, resources) >= c.input.Mesh.ControllerProtocol {
		return nil
	}
	return []api.Blocked{{
		Module: module, Reason: ControlPlaneOutdated,
		Message: "the version to deploy is from an earlier release, which can no longer use the database",
		Remedy:  "run mesh-genesis upgrade --apply; to return to that release, restore its backup with its mesh-genesis",
	}}
}

// encodeModule returns the resources that a module would declare, by ID. It omits their order, which depends on the other modules.
func (c *composer) encodeModule(module string, resources []schema.Resource) map[string]string {
	if slices.Contains(c.input.Mesh.Stopped, module) {
		resources = WithoutWorkloads(resources)
	}
	encoded := map[string]string{}
	for _, resource := range resources {
		if schema.ModuleOf(resource.ID) == module {
			resource.After = nil
			text, _ := schema.Canonical(resource) // a failure is reported when the declaration is hashed
			encoded[resource.ID] = string(text)
		}
	}
	return encoded
}
