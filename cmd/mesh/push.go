package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func (a *app) pushCommand() *cobra.Command {
	var behind bool
	var waves waveOptions
	command := &cobra.Command{
		Use:   "push --behind [--wave 10%] | push NODE…",
		Short: "Deploy pending changes to nodes",
		Long: "Send each node its declaration: the desired state computed from its assignments. The plan is\n" +
			"shown first, and exactly that plan is pushed. Providers get their new grants first, then\n" +
			"release jobs run. A version that was rolled back is held back unless you pass --retry.\n\n" +
			"With --wave, nodes are updated in groups, ordered by name. The push stops if any node in a wave\n" +
			"does not apply its declaration.\n\n" +
			"Each push creates a numbered generation, and reports its result. Any but \"applied\" exits with 4.\n" +
			"--timeout covers all waves together.\n\n" +
			"    applied          every resource was applied, and the health checks passed\n" +
			"    rolled-back      a module failed and was restored; other modules were applied\n" +
			"    failed           a module failed and was not restored; 'mesh why' lists what remains\n" +
			"    refused          the host rejected the declaration and changed nothing\n" +
			"    superseded       a newer generation arrived before the host reported a result\n" +
			"    conflict         the plan changed after it was shown; nothing was pushed\n" +
			"    not-pushed       a provider, a release job or an earlier wave failed first\n" +
			"    pushed, waiting  there is no result yet\n\n" + exitHelp,
		Example: "  mesh push n1\n  mesh push --behind --wave 10% --detach --soak 5m",
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case behind && len(args) > 0:
				return usageError("--behind cannot be combined with node names")
			case !behind && len(args) == 0:
				return usageError("specify the nodes to push to, or --behind")
			}
			if _, err := waves.resolveWaveSize(1); err != nil {
				return err
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				err := a.planAndPush(ctx, client, api.PlanIn{Nodes: args, Behind: behind, Retry: waves.retry}, waves)
				return explainPushOfModule(ctx, client, args, err)
			})
		},
	}
	command.Flags().BoolVar(&behind, "behind", false, "push to every node that has pending changes (see 'mesh behind')")
	command.Flags().StringVar(&waves.size, "wave", "",
		"update nodes in successive groups (waves) of this size, given as a count or a percentage (default: all nodes at once)")
	command.Flags().BoolVar(&waves.detach, "detach", false,
		"return immediately and let the controller run the push in the background (see 'mesh rollout ls')")
	command.Flags().DurationVar(&waves.soak, "soak", 0, "with --detach, how long each wave of nodes must stay healthy before the next wave starts")
	command.Flags().BoolVar(&waves.retry, "retry", false, "try versions again that were rolled back")
	return command
}

// explainPushOfModule points to mesh deploy if err reports a missing node that has the name of a module.
func explainPushOfModule(ctx context.Context, client *apiclient.Client, names []string, err error) error {
	if len(names) != 1 || !hasErrorReason(err, api.ReasonUnknownNode, names[0]) {
		return err
	}
	modules, _ := launch.ListModulesByName(ctx, client) // without the list, the original error stands
	if _, found := modules[names[0]]; !found {
		return err
	}
	return &api.Error{Code: api.CodeNotFound, Message: names[0] + " is a module, and push takes nodes", Remedy: "mesh deploy " + names[0] + " deploys it"}
}

func (a *app) planAndPush(ctx context.Context, client *apiclient.Client, in api.PlanIn, waves waveOptions) error {
	plan, err := api.DeliveryPlan.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.confirmAndPush(ctx, client, plan, in.Behind, waves)
}

// errAllHeldBack means that nothing was pushed, because every pending change is held back.
var errAllHeldBack = silentExit(exitBlocked)

// confirmAndPush prints a plan, asks for confirmation and pushes it. allBehind means that the user did not name
// the nodes, so those that cannot be pushed are skipped.
func (a *app) confirmAndPush(ctx context.Context, client *apiclient.Client, plan api.PlanOut, allBehind bool, waves waveOptions) (err error) {
	nothing := api.PushOut{Nodes: []api.NodePush{}}
	if len(plan.Nodes) == 0 {
		return a.printResult(nothing, func() { fmt.Fprintln(a.stdout, "nothing is behind") })
	}
	if plan, err = a.excludeUnpushableNodes(plan, a.pendingRolloutsByNode(ctx, client), allBehind); err != nil {
		return err
	}
	if len(plan.Nodes) == 0 {
		return a.printResult(nothing, func() { fmt.Fprintln(a.stdout, "nothing else is behind") })
	}
	if allBehind {
		behind, held := splitHeldBackNodes(plan)
		if len(behind.Nodes) == 0 {
			return cmp.Or(a.printResult(held, func() { a.printPlanSummary(held) }), errAllHeldBack)
		}
		for _, node := range held.Nodes {
			for _, b := range node.Blocked {
				a.printError(b.Module+" is held back from "+node.Node+": "+b.Message, cmp.Or(b.Remedy, "mesh plan "+node.Node))
			}
		}
		plan = behind
	}
	size, err := waves.resolveWaveSize(len(plan.Nodes))
	if err != nil {
		return err
	}
	printPlan := a.printPlan
	if a.yes {
		printPlan = a.printPlanSummary
	}
	if err := a.confirmPlan(ctx, func() { printPlan(plan) }, "push this?"); err != nil {
		return err
	}
	if waves.detach {
		return a.startRollout(ctx, client, plan, waves)
	}
	if size < len(plan.Nodes) {
		plan.Nodes = slices.Concat(splitNewProviders(plan.Nodes))
	}
	return a.pushWaves(ctx, client, plan, size, waves.retry)
}

// excludeUnpushableNodes checks the plan for nodes that are suspended or part of an unfinished rollout. If
// the user selected the nodes by name, such a node is an error. If the user passed --behind (all out-of-date
// nodes), the node is dropped with a warning.
func (a *app) excludeUnpushableNodes(plan api.PlanOut, rollouts map[string]string, behind bool) (api.PlanOut, error) {
	var rest api.PlanOut
	for _, node := range plan.Nodes {
		rollout := rollouts[node.Node]
		switch {
		case rollout != "" && behind:
			fmt.Fprintf(a.stderr, "%s is skipped: it is part of unfinished rollout %s\n", node.Node, rollout)
		case rollout != "":
			return rest, &exitError{
				code: exitBlocked, message: node.Node + " is part of unfinished rollout " + rollout,
				hints: []string{"mesh rollout cancel " + rollout + ", or wait for it"},
			}
		case node.Suspended == "":
			rest.Nodes = append(rest.Nodes, node)
		case behind:
			fmt.Fprintf(a.stderr, "%s is skipped: %s\n", node.Node, node.Suspended)
		default:
			return rest, &exitError{code: exitBlocked, message: node.Node + " is " + node.Suspended, hints: []string{"mesh node resume " + node.Node}}
		}
	}
	return rest, nil
}

// splitHeldBackNodes splits a plan in two. behind has the nodes that a push would change. held has the nodes
// with nothing to push, because all their pending changes are blocked.
func splitHeldBackNodes(plan api.PlanOut) (behind, held api.PlanOut) {
	for _, node := range plan.Nodes {
		if node.Behind {
			behind.Nodes = append(behind.Nodes, node)
		} else {
			held.Nodes = append(held.Nodes, node)
		}
	}
	return behind, held
}

// watchPush waits until every pushed node has a final state, and prints progress.
func (a *app) watchPush(ctx context.Context, client *apiclient.Client, nodes []api.NodePush) ([]api.NodePush, error) {
	states := map[string]api.NodePush{}
	generations := map[string]int64{}
	for _, node := range nodes {
		states[node.Node] = node
		if node.State == api.NodePushed {
			generations[node.Node] = node.Generation
			status := "pushed"
			if node.Again {
				status = "is current; there is nothing new to push"
			}
			if node.Release != 0 {
				status = fmt.Sprintf("is queued as release %d", node.Release)
			}
			fmt.Fprintf(a.stderr, "  %s: generation %d %s\n", node.Node, node.Generation, status)
		}
	}
	collect := func() []api.NodePush {
		all := make([]api.NodePush, len(nodes))
		for i, node := range nodes {
			all[i] = states[node.Node]
		}
		return all
	}
	for len(generations) > 0 {
		var watched api.DeliveryWatchOut
		err := a.retryWhileUnavailable(ctx, func() (err error) {
			watched, err = api.DeliveryWatch.Do(ctx, client, api.DeliveryWatchIn{Generations: generations})
			return err
		})
		if err != nil {
			return collect(), err
		}
		for _, node := range watched.Nodes {
			if node.State == api.PushWaiting && node.Message != states[node.Node].Message {
				fmt.Fprintf(a.stderr, "  %s: %s\n", node.Node, firstLine(node.Message))
			}
			node.Blocked = states[node.Node].Blocked
			states[node.Node] = node
		}
		if watched.Done {
			break
		}
	}
	return collect(), nil
}

// formatPendingNodeNames returns a comma-separated list of the nodes that have not yet reported the result of
// the push.
func formatPendingNodeNames(nodes []api.NodePush) string {
	var names []string
	for _, node := range nodes {
		if node.State == api.NodePushed || node.State == api.PushWaiting {
			names = append(names, node.Node)
		}
	}
	return strings.Join(names, ", ")
}

func (a *app) printPushResults(nodes []api.NodePush) {
	rows := make([][]string, 0, len(nodes))
	for _, n := range nodes {
		rows = append(rows, []string{n.Node, strconv.FormatInt(n.Generation, 10), n.State, orDash(firstLine(schema.JoinOutput(n.Message, n.Fault.Output)))})
	}
	printTable(a.stdout, "nothing was pushed", []string{"NODE", "GENERATION", "STATE", "NOTE"}, rows)
	for _, n := range nodes {
		a.printHeldBackModules(n.Blocked)
		for _, warning := range n.Warnings {
			fmt.Fprintln(a.stderr, "warning: "+warning.Message)
		}
	}
}

func pushExitCode(nodes []api.NodePush, plan api.PlanOut) int {
	for _, node := range nodes {
		if node.State != api.NodeApplied {
			return exitPartly
		}
	}
	for _, node := range plan.Nodes {
		if len(node.Blocked) > 0 {
			return exitPartly
		}
	}
	return exitDone
}

// reportPushResult prints the result of a push and returns an error that carries the exit code.
func (a *app) reportPushResult(states []api.NodePush, plan api.PlanOut, err error) error {
	if errors.Is(err, context.DeadlineExceeded) && len(states) > 0 {
		a.printError("timed out waiting for "+formatPendingNodeNames(states)+"; an unreachable host applies the push when it reconnects",
			"mesh node ls shows each node's progress")
	} else if err != nil {
		return err
	}
	if err := a.printResult(api.PushOut{Nodes: states}, func() { a.printPushResults(states) }); err != nil {
		return err
	}
	return silentExit(pushExitCode(states, plan))
}
