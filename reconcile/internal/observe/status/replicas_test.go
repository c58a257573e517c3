package status

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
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
		node := delivery.ObservedNode{Name: name, LastReport: now.Add(-age), Modules: []api.NodeModule{on}}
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

func TestStatusSaysWhatAHostWaitsFor(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		age                      time.Duration
		wantMessage, wantSummary string
	}{
		"recent report": {0, "waits for its provider db", "; n1 waits for its provider db"},
		"stale report":  {time.Hour, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			on := api.NodeModule{Module: "web", Told: "a", Outcome: api.NodePushed}
			node := delivery.ObservedNode{Name: "n1", LastReport: now.Add(-c.age), Modules: []api.NodeModule{on}}
			node.Report.Inventory = map[string]json.RawMessage{schema.InventoryWaits: []byte(`{"web": "its provider db"}`)}
			replicas := newReplicaCounter(now, []delivery.ObservedNode{node}, nil).count(api.ModuleStatus{Module: "web", Nodes: []string{"n1"}})
			if got := replicas.Nodes[0].Message; got != c.wantMessage {
				t.Errorf("message = %q, want %q", got, c.wantMessage)
			}
			a := assessment{ModuleSummary: &api.ModuleSummary{Module: "web", Replicas: replicas}, deployments: []deployment{{node: &node}}}
			if got := a.describeWait(); got != c.wantSummary {
				t.Errorf("end of the summary = %q, want %q", got, c.wantSummary)
			}
		})
	}
}
