package pushes

import (
	"context"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// FormatRolloutProgress formats how many of a rollout's nodes have applied it.
func FormatRolloutProgress(r api.Rollout) string {
	applied := 0
	for _, node := range r.Nodes {
		if node.State == api.NodeApplied {
			applied++
		}
	}
	return fmt.Sprintf("%d of %d", applied, len(r.Nodes))
}

// PrintRollout prints the state of a rollout and of its nodes.
func PrintRollout(a *cli.App, r api.Rollout) {
	waves := 0
	for _, node := range r.Nodes {
		waves = max(waves, node.Wave)
	}
	fmt.Fprintf(a.Stdout, "rollout %s is %s: %s nodes in %s\n", r.ID, r.State, FormatRolloutProgress(r), cli.Pluralize(waves, "wave"))
	if r.State == api.RolloutRunning {
		fmt.Fprintln(a.Stderr, "the rollout continues in the background; follow it with mesh rollout ls or mesh events -f")
	}
}

// startRollout asks the controller to roll out the confirmed plan.
func startRollout(ctx context.Context, a *cli.App, client *apiclient.Client, push api.PushIn, soak time.Duration) error {
	in := api.RolloutStartIn{
		Plans: push.Plans, Wave: push.Wave, Soak: int(soak / time.Second), Retry: push.Retry, First: push.First, Whole: push.Whole, NoBackup: push.NoBackup,
	}
	started, err := api.RolloutStart.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.PrintResult(started, func() { PrintRollout(a, started) })
}

// PlanHashesByNode returns the hash of each node's plan.
func PlanHashesByNode(nodes []api.NodePlan) map[string]string {
	plans := map[string]string{}
	for _, node := range nodes {
		plans[node.Node] = node.Hash
	}
	return plans
}
