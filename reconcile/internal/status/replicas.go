package status

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/capacity"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// replicaCounter holds the desired and reported state from which replicas are counted.
type replicaCounter struct {
	now       time.Time
	nodes     []api.Node
	reports   map[string]schema.Report               // by node
	scheduled map[string][]capacity.ScheduledReplica // by module
	stopped   []string
}

// countReplicas returns the replicas of each module that has or should have any.
func countReplicas(ctx context.Context, c *extension.Context, status api.Status) ([]api.ModuleReplicas, error) {
	counter := replicaCounter{now: c.Clock.Now(), nodes: status.Nodes, scheduled: map[string][]capacity.ScheduledReplica{}}
	scheduled, err := capacity.ScheduledReplicas(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	for _, replica := range scheduled {
		counter.scheduled[replica.Module] = append(counter.scheduled[replica.Module], replica)
	}
	if counter.stopped, err = inventory.Stopped(ctx, c.Store); err != nil {
		return nil, err
	}
	if counter.reports, err = readReports(ctx, c.Store); err != nil {
		return nil, err
	}
	var all []api.ModuleReplicas
	for _, module := range status.Modules {
		if replicas := counter.count(module); len(replicas.Nodes) > 0 || replicas.Stopped {
			all = append(all, replicas)
		}
	}
	return all, nil
}

func readReports(ctx context.Context, q extension.Queryer) (map[string]schema.Report, error) {
	rows, err := q.Query(ctx, `SELECT body FROM mesh.reports`)
	if err != nil {
		return nil, fmt.Errorf("read node reports: %w", err)
	}
	reports, err := pgx.CollectRows(rows, pgx.RowTo[schema.Report])
	byNode := map[string]schema.Report{}
	for _, report := range reports {
		byNode[report.Node] = report
	}
	return byNode, err
}

func (c replicaCounter) count(module api.ModuleStatus) api.ModuleReplicas {
	out := api.ModuleReplicas{
		Module: module.Module, Wanted: len(module.Nodes), Stopped: slices.Contains(c.stopped, module.Module), Nodes: []api.Replica{},
	}
	var unplaced []api.Replica
	reasons := map[string]string{}
	for _, scheduled := range c.scheduled[module.Module] {
		out.Heal = out.Heal || scheduled.Heal
		reasons[scheduled.Node] = scheduled.Reason
		if scheduled.Node == "" {
			unplaced = append(unplaced, api.Replica{State: api.ReplicaUnplaced, Message: scheduled.Reason})
		}
	}
	for _, node := range c.nodes {
		on := node.On(module.Module)
		assigned := slices.Contains(module.Nodes, node.Name)
		if on == nil && !assigned {
			continue
		}
		replica := c.observe(node, *cmp.Or(on, &api.NodeModule{Module: module.Module}), out.Stopped)
		replica.Message = cmp.Or(reasons[node.Name], replica.Message)
		if !assigned {
			replica.Message = "no longer assigned to this node"
		}
		if replica.State == api.ReplicaReady {
			out.Ready++
		}
		out.Nodes = append(out.Nodes, replica)
	}
	out.Nodes = append(out.Nodes, unplaced...)
	out.Wanted += len(unplaced)
	if out.Stopped {
		out.Wanted = 0
	}
	return out
}

// observe derives a replica's state from its node's last report.
func (c replicaCounter) observe(node api.Node, on api.NodeModule, stopped bool) api.Replica {
	replica := api.Replica{Node: node.Name, Manifest: on.Running, Message: cmp.Or(on.Cause, api.Messages(on.Blocked))}
	report := c.reports[node.Name]
	var hasResources, hasWorkloads bool
	for _, resource := range report.Resources {
		if schema.ModuleOf(resource.ID) == on.Module {
			replica.Restarts += resource.Restarts
			hasResources = true
			hasWorkloads = hasWorkloads || resource.Type == schema.TypeContainer || resource.Type == schema.TypeService
		}
	}
	switch {
	case c.now.Sub(node.LastReport) > api.UnreachableAfter:
		replica.State = api.ReplicaUnreachable
	case stopped && !hasWorkloads:
		replica.State = api.ReplicaStopped
	case report.ModuleReady(on.Module), !hasResources && on.Running != "" && on.Outcome == "":
		replica.State = api.ReplicaReady
	case on.State == api.NodeModuleFailing, api.ApplyFailed(on.Outcome):
		replica.State = api.ReplicaFailing
	case on.Told == "":
		replica.State = api.ReplicaPending
	default:
		replica.State = api.ReplicaStarting
	}
	return replica
}
