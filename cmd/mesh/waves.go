package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// waveOptions configures a push in waves.
type waveOptions struct {
	size   string        // number or percentage of nodes, parsed by [api.WaveSize]
	soak   time.Duration // how long a wave must stay healthy before the next starts
	detach bool          // run as a rollout on the controller
	retry  bool          // try rolled-back versions again
}

func (w waveOptions) resolveWaveSize(nodes int) (int, error) {
	size, err := api.WaveSize(w.size, nodes)
	if err != nil {
		return 0, usageError("--wave: %v", err)
	}
	if w.soak != 0 && !w.detach {
		return 0, usageError("--soak requires --detach")
	}
	return size, nil
}

// pushWaves pushes the plan in waves of waveSize nodes, in the plan's order. A wave starts only after every
// node of the previous wave has applied its declaration.
func (a *app) pushWaves(ctx context.Context, client *apiclient.Client, plan api.PlanOut, waveSize int, retry bool) error {
	var states []api.NodePush
	waves := slices.Collect(slices.Chunk(plan.Nodes, waveSize))
	for i, wave := range waves {
		if len(waves) > 1 {
			fmt.Fprintf(a.stderr, "wave %d of %d: %s\n", i+1, len(waves), strings.Join(nodeNames(wave), ", "))
		}
		results, err := a.pushWave(ctx, client, wave, retry)
		states = append(states, results...)
		remaining := slices.Concat(waves[i+1:]...)
		if err == nil && (len(remaining) == 0 || !slices.ContainsFunc(results, isPushNotApplied)) {
			continue
		}
		for _, node := range remaining {
			states = append(states, api.NodePush{Node: node.Node, State: api.PushLeft, Message: "an earlier wave did not succeed"})
		}
		if len(remaining) > 0 {
			a.printError("stopped after wave "+strconv.Itoa(i+1)+"; not pushed: "+strings.Join(nodeNames(remaining), ", "),
				"fix the problem, then run the same command to continue", "mesh node suspend NODE skips a node")
		}
		return a.reportPushResult(states, plan, err)
	}
	return a.reportPushResult(states, plan, nil)
}

// pushWave pushes to the nodes and waits for the results. Pushing is idempotent, so it is retried while the
// controller is unavailable.
func (a *app) pushWave(ctx context.Context, client *apiclient.Client, nodes []api.NodePlan, retry bool) ([]api.NodePush, error) {
	var pushed api.PushOut
	err := a.retryWhileUnavailable(ctx, func() (err error) {
		pushed, err = api.DeliveryPush.Do(ctx, client, api.PushIn{Plans: planHashesByNode(nodes), Retry: retry})
		return err
	})
	if err != nil {
		return nil, err
	}
	results, err := a.watchPush(ctx, client, pushed.Nodes)
	if i := slices.IndexFunc(results, func(n api.NodePush) bool { return n.Release != 0 }); i >= 0 && err == nil {
		a.printDeferredPushProblems(ctx, client, results[i].Release)
	}
	return results, err
}

// printDeferredPushProblems prints the warnings of the release that sent a push, and the log of its failed job.
func (a *app) printDeferredPushProblems(ctx context.Context, client *apiclient.Client, id int64) {
	release, err := api.ReleaseWatch.Do(ctx, client, api.ReleaseWatchIn{ID: id})
	if err != nil {
		return // the operator may be limited to some nodes, whose results already give the cause
	}
	defer a.printUndoCommands(release.UndoCommands()...)
	for _, warning := range release.Warnings {
		fmt.Fprintln(a.stderr, "warning:", warning)
	}
	for _, step := range release.Steps {
		if step.Run != "" && step.State == api.StepFailed {
			a.printFailedJobLog(ctx, client, step)
		}
	}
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

func isPushNotApplied(node api.NodePush) bool { return node.State != api.NodeApplied }

func nodeNames(nodes []api.NodePlan) []string {
	names := make([]string, len(nodes))
	for i, node := range nodes {
		names[i] = node.Node
	}
	return names
}
