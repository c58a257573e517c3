package status

import (
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/capacity"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/schema"
)

func TestReplicasAreCountedFromReports(t *testing.T) {
	t.Parallel()
	module := api.ModuleStatus{Module: "web"}
	now := time.Now()
	var nodes []delivery.ObservedNode
	// Each node is named after the state that it should have.
	add := func(name, phase string, age time.Duration, on api.NodeModule) {
		on.Module = "web"
		module.Nodes = append(module.Nodes, name)
		node := delivery.ObservedNode{Node: api.Node{Name: name, LastReport: now.Add(-age), Modules: []api.NodeModule{on}}}
		if phase != "" {
			node.Report.Resources = []schema.ResourceStatus{{ID: "web/run", Type: schema.TypeContainer, Phase: phase}}
		}
		nodes = append(nodes, node)
	}
	add(api.ReplicaReady, "running", 0, api.NodeModule{Running: "a", Told: "b", Outcome: api.NodeRolledBack})
	add(api.ReplicaUnreachable, "running", time.Minute, api.NodeModule{Running: "a", Told: "a"})
	add(api.ReplicaFailing, "failing", 0, api.NodeModule{Running: "a", Told: "a", State: api.NodeModuleFailing})
	add(api.ReplicaStarting, "starting", 0, api.NodeModule{Told: "a", Outcome: api.NodePushed})
	add(api.ReplicaPending, "", 0, api.NodeModule{Declared: "a"})

	slices.Sort(module.Nodes)
	got := newReplicaCounter(now, nodes, []capacity.ScheduledReplica{{Module: "web", Reason: "no node fits"}}).count(module)
	var states []string
	for _, replica := range got.Nodes {
		states = append(states, replica.State)
	}
	if want := append(slices.Clone(module.Nodes), api.ReplicaUnplaced); got.Ready != 1 || got.Wanted != 6 || !slices.Equal(states, want) {
		t.Errorf("replicas = %d/%d %v, want 1/6 %v", got.Ready, got.Wanted, states, want)
	}
}
