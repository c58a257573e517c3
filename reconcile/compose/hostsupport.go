package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/network/protection"
	"github.com/mesh-control/mesh/schema"
)

// unsupportedFields returns the resource fields that the node's host is too old to parse. They must not be
// sent, because a single unknown field makes the host refuse the whole declaration.
func (n Node) unsupportedFields(resources []schema.Resource) []string {
	if !slices.Contains(n.Capabilities, schema.CapabilityRouteConditions) {
		if protection.HasCondition(resources) {
			return []string{"routes with allowed addresses or a sign-in"}
		}
		if slices.ContainsFunc(resources, hasResponseTimeout) {
			return []string{"response-timeout"}
		}
	}
	if slices.ContainsFunc(resources, hasPassword) && !slices.Contains(n.Capabilities, schema.CapabilityPasswords) {
		return []string{"routes with a password"}
	}
	if !slices.Contains(n.Capabilities, schema.CapabilityInternalNetworks) && slices.ContainsFunc(resources, joinsInternalNetwork) {
		return []string{"internal networks"} // it would create an open one
	}
	if !slices.Contains(n.Capabilities, schema.CapabilityExtraDatabases) && slices.ContainsFunc(resources, usesDerivedReference) {
		return []string{"references to extra databases, bare-url or jdbc-url"}
	}
	if slices.Contains(n.Capabilities, schema.CapabilityReleases) {
		expands := slices.ContainsFunc(resources, func(r schema.Resource) bool { return r.ExpandCommand })
		if expands && !slices.Contains(n.Capabilities, schema.CapabilityCommandSecrets) {
			return []string{"secret values in a command or health check"}
		}
		return nil
	}
	return nil
}

func joinsInternalNetwork(r schema.Resource) bool {
	return slices.ContainsFunc(r.Networks, schema.IsInternalNetwork)
}

// UpgradeHost returns the commands that upgrade a node's host, with those of the other nodes that have the module host.
func UpgradeHost(node string) string {
	return upgradeCommands("host", node)
}

// upgradeCommands returns the commands that give a node the newest build of a module, and release no other module.
func upgradeCommands(module, node string) string {
	return fmt.Sprintf("mesh build %s && mesh assign %[1]s --node %s --latest && mesh deploy %[1]s --no-build", module, node)
}

// checkHostSupport returns a reason to hold back a module if its resources need a newer mesh-host, and nil
// otherwise.
func (c *composer) checkHostSupport(module string, resources []schema.Resource) []api.Blocked {
	fields := strings.Join(c.node.unsupportedFields(resources), ", ")
	if fields == "" {
		return nil
	}
	blocked := api.Blocked{
		Module: module, Reason: SchemaTooNew,
		Message: fmt.Sprintf("mesh-host on %s is too old for: %s", c.node.Name, fields),
		Remedy:  "upgrade the host, then push again: " + UpgradeHost(c.node.Name),
	}
	if c.node.Schema == 0 {
		blocked.Message = fmt.Sprintf("mesh-host on %s has not reported yet whether it supports: %s", c.node.Name, fields)
		blocked.Remedy = "check that mesh-host runs on " + c.node.Name + ", then push again"
	}
	return []api.Blocked{blocked}
}
