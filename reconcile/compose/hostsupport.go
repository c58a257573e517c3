package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// unsupportedFields returns the fields in resources that the node's host does not know. A host refuses a whole
// declaration for one such field.
func (n Node) unsupportedFields(resources []schema.Resource) []string {
	if slices.Contains(n.Capabilities, schema.CapabilityApplications) {
		return nil
	}
	var fields []string
	for _, resource := range resources {
		fields = append(fields, resource.NewFields()...)
	}
	slices.Sort(fields)
	return slices.Compact(fields)
}

// UpgradeHost returns the commands that upgrade a node's host.
func UpgradeHost(node string) string {
	return fmt.Sprintf("mesh build host && mesh assign host --node %s --latest && mesh push %s", node, node)
}

// checkHostSupport blocks a module that needs a newer host.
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
