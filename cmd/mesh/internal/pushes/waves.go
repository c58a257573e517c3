package pushes

import (
	"slices"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// WaveOptions configures a push.
type WaveOptions struct {
	Size   string        // number or percentage of nodes, parsed by [api.WaveSize]
	Soak   time.Duration // with detach, how long a wave must stay healthy before the next starts
	Detach bool          // run as a rollout on the controller
	Retry  bool          // try rolled-back versions again

	SoakSeconds *int // without detach; see [api.PushIn.SoakSeconds]
	Whole       bool // see [api.PushIn.Whole]
	NoBackup    bool
	Expect      string // the only [api.PlanOut.Hash] to push
}

// ResolveWaveSize converts --wave to a number of nodes.
func (w WaveOptions) ResolveWaveSize(nodes int) (int, error) {
	size, err := api.WaveSize(w.Size, nodes)
	if err != nil {
		return 0, cli.UsageError("--wave: %v", err)
	}
	return size, nil
}

// PlanRequest selects the named nodes, or else all that are behind.
func (w WaveOptions) PlanRequest(names []string) api.PlanIn {
	return api.PlanIn{Nodes: names, Behind: len(names) == 0, Retry: w.Retry, Whole: w.Whole, NoBackup: w.NoBackup}
}

// request returns the push of a plan.
func (w WaveOptions) request(plan api.PlanOut) (api.PushIn, error) {
	in := api.PushIn{Plans: PlanHashesByNode(plan.Nodes), Retry: w.Retry, Whole: w.Whole, NoBackup: w.NoBackup, Exact: w.Expect != ""}
	in.SoakSeconds = w.SoakSeconds
	size, err := w.ResolveWaveSize(len(plan.Nodes))
	if err != nil {
		return in, err
	}
	if size >= len(plan.Nodes) {
		return in, nil
	}
	in.Wave = w.Size
	if providers, others := splitNewProviders(plan.Nodes); len(others) > 0 {
		in.First = NodeNames(providers)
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

// NodeNames returns the names of the planned nodes.
func NodeNames(nodes []api.NodePlan) []string {
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = node.Node
	}
	return names
}
