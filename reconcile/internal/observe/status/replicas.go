package status

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// replicaCounter holds the desired and reported state from which replicas are counted.
type replicaCounter struct {
	now       time.Time
	nodes     []delivery.ObservedNode
	byName    map[string]*delivery.ObservedNode
	nodesOf   map[string][]*delivery.ObservedNode    // by module
	ready     map[string]map[string]bool             // by node and module
	scheduled map[string][]capacity.ScheduledReplica // by module
	delayed   map[string][]time.Time                 // start times, by module
	stopped   []string
}

func loadReplicaCounter(ctx context.Context, c *extension.Context, filter delivery.NodeFilter) (*replicaCounter, error) {
	now := c.Clock.Now()
	nodes, err := delivery.Observe(ctx, c.Store, filter, now)
	if err != nil {
		return nil, err
	}
	scheduled, err := capacity.ScheduledReplicas(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	counter := newReplicaCounter(now, nodes, scheduled)
	if counter.delayed, err = capacity.DelayedReplicas(ctx, c.Store); err != nil {
		return nil, err
	}
	counter.stopped, err = inventory.Stopped(ctx, c.Store)
	return counter, err
}

func newReplicaCounter(now time.Time, nodes []delivery.ObservedNode, scheduled []capacity.ScheduledReplica) *replicaCounter {
	c := &replicaCounter{
		now: now, nodes: nodes, byName: map[string]*delivery.ObservedNode{}, nodesOf: map[string][]*delivery.ObservedNode{},
		ready: map[string]map[string]bool{}, scheduled: map[string][]capacity.ScheduledReplica{},
	}
	for i := range nodes {
		node := &nodes[i]
		c.byName[node.Name], c.ready[node.Name] = node, node.Report.ReadyModules()
		for _, on := range node.Modules {
			c.nodesOf[on.Module] = append(c.nodesOf[on.Module], node)
		}
	}
	for _, replica := range scheduled {
		c.scheduled[replica.Module] = append(c.scheduled[replica.Module], replica)
	}
	return c
}

func isAssigned(module api.ModuleStatus, node string) bool {
	_, found := slices.BinarySearch(module.Nodes, node)
	return found
}

func isUnreachable(node api.Node, now time.Time) bool {
	return now.Sub(node.LastReport) > api.UnreachableAfter
}

func isWorkload(resource schema.ResourceStatus) bool {
	return resource.Type == schema.TypeContainer || resource.Type == schema.TypeService
}

// replicaNodes returns the nodes that have a module or are assigned it, sorted by name.
func (c *replicaCounter) replicaNodes(module api.ModuleStatus) []*delivery.ObservedNode {
	nodes := slices.Clone(c.nodesOf[module.Module])
	for _, name := range module.Nodes {
		if node := c.byName[name]; node != nil && node.On(module.Module) == nil {
			nodes = append(nodes, node)
		}
	}
	slices.SortFunc(nodes, func(a, b *delivery.ObservedNode) int { return cmp.Compare(a.Name, b.Name) })
	return nodes
}

func (c *replicaCounter) count(module api.ModuleStatus) api.ModuleReplicas {
	out := api.ModuleReplicas{
		Module: module.Module, Wanted: len(module.Nodes), Stopped: slices.Contains(c.stopped, module.Module), Nodes: []api.Replica{},
	}
	var unplaced []api.Replica
	reasons := map[string]string{}
	for _, scheduled := range c.scheduled[module.Module] {
		out.Heal = out.Heal || scheduled.Heal
		reasons[scheduled.Node] = scheduled.Reason
		if scheduled.Node == "" {
			unplaced = append(unplaced, api.Replica{State: api.ReplicaUnplaced, Message: scheduled.Reason, Fault: schema.Fault{Reason: schema.FaultNoNode}})
		}
	}
	for _, node := range c.replicaNodes(module) {
		replica := c.observe(node, *cmp.Or(node.On(module.Module), &api.NodeModule{Module: module.Module}), out.Stopped)
		replica.Message = cmp.Or(reasons[node.Name], replica.Message)
		if !isAssigned(module, node.Name) {
			replica.Message = "no longer assigned to this node"
		}
		if wait := waitOn(node, module.Module); wait != "" && replica.State != api.ReplicaUnreachable && replica.Fault.Reason == "" {
			replica.Message = joinNotes(replica.Message, "waits for "+wait)
		}
		if replica.Message == "" && replica.Fault.Reason == "" {
			replica.Message = node.Report.ModuleWarning(module.Module)
		}
		if replica.State == api.ReplicaReady {
			out.Ready++
		}
		out.Nodes = append(out.Nodes, replica)
	}
	out.Nodes = append(out.Nodes, unplaced...)
	out.Wanted += len(unplaced)
	for _, start := range c.delayed[module.Module] {
		out.Nodes = append(out.Nodes, api.Replica{State: api.ReplicaDelayed, Message: "starts at " + start.UTC().Format(time.RFC3339)})
	}
	if out.Stopped {
		out.Wanted = 0
	}
	return out
}

// observe derives a replica's state from its node's last report.
func (c *replicaCounter) observe(node *delivery.ObservedNode, on api.NodeModule, stopped bool) api.Replica {
	replica := api.Replica{Node: node.Name, Manifest: on.Running, Message: cmp.Or(failureOn(node, on), api.Messages(on.Blocked))}
	var hasResources, hasWorkloads bool
	for _, resource := range node.Report.Resources {
		if schema.ModuleOf(resource.ID) == on.Module {
			replica.Restarts += resource.Restarts
			hasResources = true
			hasWorkloads = hasWorkloads || isWorkload(resource)
		}
	}
	switch {
	case isUnreachable(node.Node, c.now):
		replica.State, replica.Fault.Reason = api.ReplicaUnreachable, schema.FaultNodeLost
	case stopped && !hasWorkloads:
		replica.State = api.ReplicaStopped
	case on.State == api.NodeModuleFailing && errorrate.ReportOf(node.Report)[on.Module].Outage.MostFail():
		replica.State = api.ReplicaFailing
		replica.Fault.Reason = schema.FaultServerErrors
	case c.ready[node.Name][on.Module], !hasResources && on.Running != "" && on.Outcome == "":
		replica.State, replica.Fault = api.ReplicaReady, faultWhileReady(node, on)
	case on.State == api.NodeModuleFailing, api.ApplyFailed(on.Outcome):
		replica.State, replica.Fault = api.ReplicaFailing, faultOn(node, on.Module)
	case on.Told == "":
		replica.State = api.ReplicaPending
	default:
		replica.State = api.ReplicaStarting
	}
	return replica
}

// waitOn returns what the host's update of a module waits for, or "".
func waitOn(node *delivery.ObservedNode, module string) string {
	if node.Report.Inventory[schema.InventoryWaits] == nil {
		return ""
	}
	return node.Report.Waits()[module]
}

func joinNotes(first, second string) string {
	if first == "" {
		return second
	}
	return first + "; " + second
}

// failureOn returns the host's message about a module's failure on a node, or "".
func failureOn(node *delivery.ObservedNode, on api.NodeModule) string {
	ownOrNoResource := node.FailedResource == "" || schema.ModuleOf(node.FailedResource) == on.Module
	if on.Cause == "" && api.ApplyFailed(on.Outcome) && ownOrNoResource {
		return node.Cause
	}
	return on.Cause
}

// faultOn returns the cause of a module's failure on a node. It always has a reason.
func faultOn(node *delivery.ObservedNode, module string) schema.Fault {
	fault := node.Report.ModuleFault(module)
	fault.Reason = cmp.Or(fault.Reason, schema.FaultOther)
	return fault
}

// faultWhileReady returns the cause if the version that serves on a node keeps crashing, or a part of it has failed. It
// ignores the faults of an update.
func faultWhileReady(node *delivery.ObservedNode, on api.NodeModule) schema.Fault {
	switch {
	case on.Outcome != "":
	case on.State == api.NodeModuleFailing:
		return faultOn(node, on.Module)
	case on.Cause != "":
		if failures := node.Report.Failures(); !failures.IsRolledBack(failures.Blame(node.Report.Resources, on.Module).ID) {
			return node.Report.ModuleFault(on.Module)
		}
	}
	return schema.Fault{}
}
