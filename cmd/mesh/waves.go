package main

import (
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// waveOptions configures a push.
type waveOptions struct {
	size   string        // number or percentage of nodes, parsed by [api.WaveSize]
	soak   time.Duration // with detach, how long a wave must stay healthy before the next starts
	detach bool          // run as a rollout on the controller
	retry  bool          // try rolled-back versions again

	soakSeconds *int // without detach; see [api.PushIn.SoakSeconds]
	whole       bool // see [api.PushIn.Whole]
	noBackup    bool
	expect      string // the only [api.PlanOut.Hash] to push
}

func (w waveOptions) resolveWaveSize(nodes int) (int, error) {
	size, err := api.WaveSize(w.size, nodes)
	if err != nil {
		return 0, usageError("--wave: %v", err)
	}
	return size, nil
}

// planRequest selects the named nodes, or else all that are behind.
func (w waveOptions) planRequest(names []string) api.PlanIn {
	return api.PlanIn{Nodes: names, Behind: len(names) == 0, Retry: w.retry, Whole: w.whole, NoBackup: w.noBackup}
}

// request returns the push of a plan. It sets only the fields that matter, because older controllers refuse the newer ones.
func (w waveOptions) request(plan api.PlanOut) (api.PushIn, error) {
	in := api.PushIn{Plans: planHashesByNode(plan.Nodes), Retry: w.retry, Whole: w.whole && plan.Staged, NoBackup: w.noBackup, Exact: w.expect != ""}
	in.SoakSeconds = w.soakSeconds
	size, err := w.resolveWaveSize(len(plan.Nodes))
	if err != nil {
		return in, err
	}
	if size >= len(plan.Nodes) {
		return in, nil
	}
	in.Wave = w.size
	if providers, others := splitNewProviders(plan.Nodes); len(others) > 0 {
		in.First = nodeNames(providers)
	}
	return in, nil
}

// splitNewProviders separates the nodes on which a push starts a provider for another node. They belong in the first waves.
func splitNewProviders(nodes []api.NodePlan) (providers, others []api.NodePlan) {
	for _, node := range nodes {
		if startsProvider(node) {
			providers = append(providers, node)
		} else {
			others = append(others, node)
		}
	}
	return providers, others
}

func startsProvider(node api.NodePlan) bool {
	started := map[string]bool{}
	for _, change := range node.Changes {
		if change.Action == "create" && (change.Type == schema.TypeContainer || change.Type == schema.TypeService) {
			started[schema.ModuleOf(change.Resource)] = true
		}
	}
	return slices.ContainsFunc(node.Changes, func(change api.Change) bool {
		grant, ok := schema.ParseGrantID(change.Resource)
		return ok && grant.Node != node.Node && started[grant.Provider]
	})
}

func nodeNames(nodes []api.NodePlan) []string {
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = node.Node
	}
	return names
}
