package delivery

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// NodeFilter selects nodes. A nil field matches all.
type NodeFilter struct {
	Names   []string
	Modules []string // one of them is assigned to the node, or is still deployed there
	// Scope limits the result to the nodes that it covers, and to the parts of other nodes that concern its modules.
	Scope extension.Scope
}

// ObservedNode is a node's status with its last report, which is zero if there is none. The report has no usage,
// images, volumes, devices or repairs.
type ObservedNode struct {
	api.Node
	Report schema.Report
	// Reconfigured lists the modules that are behind although their manifest was pushed, as after a change of their config.
	Reconfigured []string
}

// bulkyInventory lists the sections that make up most of a report, and that a node's status does not depend on.
var bulkyInventory = []string{schema.InventoryUsage, schema.InventoryImages, schema.InventoryVolumes, schema.InventoryDevices, schema.InventoryRepairs}

// Observe returns the selected nodes, sorted by name.
func Observe(ctx context.Context, q inventory.Queryer, filter NodeFilter, now time.Time) ([]ObservedNode, error) {
	modules := filter.Modules
	if modules == nil && len(filter.Scope.IDs("node")) == 0 {
		modules = filter.Scope.IDs("module")
	}
	all, err := queryNodeStatuses(ctx, q, filter.Names, modules, bulkyInventory)
	if err == nil {
		err = addPendingChanges(ctx, q, all)
	}
	if err != nil {
		return nil, err
	}
	observed := make([]ObservedNode, 0, len(all))
	for i, status := range all {
		node := ObservedNode{status.toAPINode(now), status.report, status.Reconfigured}
		all[i] = nodeStatus{} // so that a large mesh is not in memory twice
		if !filter.Scope.Node(node.Name) {
			if node = node.limitToModules(filter.Scope); len(node.Modules) == 0 {
				continue
			}
		}
		observed = append(observed, node)
	}
	return observed, nil
}

// APINodes returns the nodes without their reports.
func APINodes(observed []ObservedNode) []api.Node {
	nodes := make([]api.Node, len(observed))
	for i := range observed {
		nodes[i] = observed[i].Node
	}
	return nodes
}

// limitToModules returns what a caller may know about a node because the scope's modules are on it. It copies the
// permitted fields, so that a new field stays hidden. Free text can name other modules, and is replaced.
func (n ObservedNode) limitToModules(scope extension.Scope) ObservedNode {
	limited := ObservedNode{
		Reconfigured: extension.KeepModules(scope, n.Reconfigured, schema.ModuleOf),
		Node: api.Node{
			Name: n.Name, State: n.State, DeclaredAt: n.DeclaredAt, Pushed: n.Pushed, PushedAt: n.PushedAt, Applied: n.Applied,
			AppliedAt: n.AppliedAt, LastReport: n.LastReport, Host: n.Host, Outcome: n.Outcome,
			Modules: extension.KeepModules(scope, n.Modules, func(m api.NodeModule) string { return m.Module }),
			Drift:   extension.KeepModules(scope, n.Drift, schema.ModuleOf),
		},
		Report: schema.Report{
			Agent:     schema.Agent{Version: n.Report.Agent.Version, Platform: n.Report.Agent.Platform, Clock: n.Report.Agent.Clock},
			Resources: slices.DeleteFunc(n.Report.Resources, func(r schema.ResourceStatus) bool { return !coversResource(scope, r.ID) }),
			Inventory: n.Report.Inventory, // needed to tell whether a module is ready; never returned by the API
		},
	}
	for _, module := range limited.Modules {
		LimitBlocked(scope, module.Blocked)
	}
	if scope.Module(schema.ModuleOf(n.FailedResource)) {
		limited.Cause, limited.FailedResource = n.Cause, n.FailedResource
	}
	if n.Suspended != "" {
		limited.Suspended = "suspended"
	}
	if n.Cordoned != "" {
		limited.Cordoned = "cordoned"
	}
	for _, reason := range n.Reasons {
		switch reason.Code {
		case NeverPushed, NotApplied, Silent, NeverHeard:
			limited.Reasons = append(limited.Reasons, reason)
		case DeclarationChanged, Suspended, Cordoned:
			message := map[string]string{Suspended: limited.Suspended, Cordoned: limited.Cordoned}[reason.Code]
			limited.Reasons = append(limited.Reasons, api.Reason{Code: reason.Code, Message: cmp.Or(message, "it has changes that were not pushed")})
		}
	}
	return limited
}

// anonymousMessages replaces the messages of the reasons that name other modules.
var anonymousMessages = map[string]string{
	compose.Unresolved:         "a requirement has no usable provider",
	compose.Ambiguous:          "a requirement has several providers, and none was chosen",
	compose.ClaimHeld:          "a port or role that it needs is in use",
	compose.PathConflict:       "a path that it needs is in use",
	compose.HostNameTaken:      "the host name of one of its routes is taken",
	compose.DependencyCycle:    "it is part of a dependency cycle",
	compose.DataElsewhere:      "its data is with another provider, or under its old name",
	compose.RepositoryChanged:  "its data belongs to another repository",
	compose.DatabaseAmbiguous:  "it has several databases, and none was chosen",
	compose.SharingUnsupported: "its provider cannot share a database",
}

// LimitBlocked rewrites, in place, the explanations that could name a module outside the scope.
func LimitBlocked(scope extension.Scope, blocked []api.Blocked) {
	for i, b := range blocked {
		message := anonymousMessages[b.Reason]
		if !scope.Module(b.Module) {
			b.Module, message = "", "a dependency is held back"
		} else if b.Volume != "" {
			continue
		}
		if scope.Limited && message != "" {
			blocked[i] = api.Blocked{Module: b.Module, Reason: b.Reason, Message: message, Remedy: "ask an administrator, who can see the details"}
		}
	}
}

// coversResource reports whether a resource belongs to the scope's modules. A grant is named after its consumer too.
func coversResource(scope extension.Scope, id string) bool {
	grant, isGrant := schema.ParseGrantID(id)
	return scope.Module(schema.ModuleOf(id)) && (!isGrant || scope.Module(grant.Consumer))
}
