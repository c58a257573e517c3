package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

var planHash = regexp.MustCompile(`^[0-9a-f]{32}$`)

func (a *app) pushCommand() *cobra.Command {
	var behind bool
	var waves waveOptions
	command := &cobra.Command{
		Use:   "push --behind [--wave 10%] | push NODE…",
		Short: "Deploy pending changes to nodes",
		Long: "Release every module that has changed on the nodes. The plan is shown first, and exactly that plan\n" +
			"is pushed. Each module gets a numbered release, as in a deploy: providers, a restore point, release\n" +
			"jobs, one replica that must stay ready for the soak, and then a quarter of the replicas at a time. A\n" +
			"module that fails is rolled back, the changed modules that require it are held back, and the others\n" +
			"finish. A version that was rolled back is held back unless you pass --retry. The push continues if\n" +
			"this command ends.\n\n" +
			"With --wave, nodes are updated in groups, ordered by name. The push stops if a module fails in a wave.\n\n" +
			"The result has a line for each module, and lists the nodes that need attention. A failure, or any\n" +
			"state of a node but \"applied\", exits with 4. --timeout covers all waves together.\n\n" +
			"    applied          every resource was applied, and the health checks passed\n" +
			"    rolled-back      a module failed and was restored; other modules were applied\n" +
			"    failed           a module failed and was not restored; 'mesh why' lists what remains\n" +
			"    refused          the host rejected the declaration and changed nothing\n" +
			"    superseded       a newer generation arrived before the host reported a result\n" +
			"    conflict         the plan changed after it was shown; nothing was pushed\n" +
			"    not-pushed       a module or an earlier wave failed before it reached the node\n" +
			"    pushed, waiting  there is no result yet\n\n" + exitHelp,
		Example: "  mesh push n1\n  mesh push --behind --wave 10% --detach --soak 5m",
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case behind && len(args) > 0:
				return usageError("--behind cannot be combined with node names")
			case !behind && len(args) == 0:
				return usageError("specify the nodes to push to, or --behind")
			case cmd.Flags().Changed("expect") && !planHash.MatchString(waves.expect):
				return usageError("--expect %q: expected the 32 hex digits that mesh plan prints", waves.expect)
			}
			if _, err := waves.resolveWaveSize(1); err != nil {
				return err
			}
			if !waves.detach {
				var err error
				if waves.soakSeconds, err = soakSeconds(cmd, waves.soak); err != nil {
					return err
				}
			}
			if waves.whole && waves.soakSeconds != nil {
				return usageError("--whole tries no replica first, so --soak would have no effect")
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				err := a.planAndPush(ctx, client, waves.planRequest(args), waves)
				return explainPushOfModule(ctx, client, args, err)
			})
		},
	}
	command.Flags().BoolVar(&behind, "behind", false, "push to every node that has pending changes (see 'mesh behind')")
	command.Flags().StringVar(&waves.size, "wave", "",
		"update nodes in successive groups (waves) of this size, given as a count or a percentage (default: all nodes at once)")
	command.Flags().BoolVar(&waves.detach, "detach", false,
		"return immediately and let the controller run the push in the background (see 'mesh rollout ls')")
	command.Flags().DurationVar(&waves.soak, "soak", 0, soakHelp+"; with --detach, how long each wave must stay healthy instead")
	command.Flags().BoolVar(&waves.retry, "retry", false, "try versions again that were rolled back")
	command.Flags().BoolVar(&waves.noBackup, "no-backup", false, "write no restore points, so changes to data cannot be undone")
	command.Flags().BoolVar(&waves.whole, "whole", false, "send all nodes their whole declarations at once, without trying one replica first")
	command.Flags().StringVar(&waves.expect, "expect", "", "push only if the plan still has this hash from 'mesh plan'; otherwise exit with 5")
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
	plan, err := planPush(ctx, client, in)
	if err != nil {
		return err
	}
	switch {
	case waves.expect == "":
	case plan.Hash == "":
		return controllerTooOldError("a push with --expect", "")
	case plan.Hash != waves.expect:
		return errUnexpectedPlan
	}
	if err := a.confirmAndPush(ctx, client, plan, in.Behind, waves); err != nil {
		return errors.Join(err, plan.UncomposedError())
	}
	return plan.UncomposedError()
}

var errUnexpectedPlan = &exitError{
	code: exitBlocked, message: "the plan is not the one that --expect names; nothing was pushed",
	hints: []string{"review mesh plan again, with the same nodes and --retry as the push"},
}

// errAllHeldBack means that nothing was pushed, because every pending change is held back.
var errAllHeldBack = silentExit(exitBlocked)

// confirmAndPush prints a plan, asks for confirmation and pushes it. allBehind means that the user did not name
// the nodes, so those that cannot be pushed are skipped.
func (a *app) confirmAndPush(ctx context.Context, client *apiclient.Client, plan api.PlanOut, allBehind bool, waves waveOptions) (err error) {
	nothing := api.PushOut{Nodes: []api.NodePush{}}
	if len(plan.Nodes) == 0 {
		return a.printResult(nothing, func() {
			fmt.Fprintln(a.stdout, "nothing is behind")
			a.printRolledBack(plan)
			a.printNotInPlan(ctx, client)
		})
	}
	planned := len(plan.Nodes)
	if waves.expect != "" && allBehind { // the reviewed plan shows that these are skipped
		plan.Nodes = slices.DeleteFunc(plan.Nodes, func(node api.NodePlan) bool { return node.Suspended != "" })
	}
	if plan, err = a.excludeUnpushableNodes(plan, a.pendingRolloutsByNode(ctx, client), allBehind && waves.expect == ""); err != nil {
		return err
	}
	if len(plan.Nodes) == 0 {
		return a.printResult(nothing, func() { fmt.Fprintln(a.stdout, "nothing else is behind") })
	}
	if len(plan.Nodes) < planned && len(plan.Modules) > 0 && waves.expect == "" { // their steps name the excluded nodes
		if plan, err = planPush(ctx, client, waves.planRequest(nodeNames(plan.Nodes))); err != nil {
			return err
		}
	}
	if allBehind {
		behind, held := splitHeldBackNodes(plan)
		if len(behind.Nodes) == 0 {
			return a.reportAllHeldBack(ctx, client, held)
		}
		a.printHoldsElsewhere(held.Nodes, behind.Nodes)
		plan = behind
	}
	in, err := waves.request(plan)
	switch {
	case err != nil:
		return err
	case in.NoBackup && !plan.Staged:
		return controllerTooOldError("a push with --no-backup", "or run mesh deploy MODULE --no-backup")
	case in.Wave != "" && !waves.detach && !plan.Staged:
		return controllerTooOldError("waves that this command follows", "or add --detach")
	}
	show := func() {
		if a.yes {
			a.printPlanSummary(plan)
		} else {
			a.printPlan(plan)
		}
		a.printNotInPlan(ctx, client)
	}
	if err := a.confirmPlan(ctx, show, "push this?"); err != nil {
		return err
	}
	if waves.detach {
		return a.startRollout(ctx, client, in, waves.soak)
	}
	out, err := a.push(ctx, client, in)
	return a.reportPushResult(out, plan, explainMissingSoak(err))
}

// reportAllHeldBack ends a push whose changes are all held back. Nobody may read the output of an unattended one, so it still makes its
// request, which changes nothing and raises the alerts.
func (a *app) reportAllHeldBack(ctx context.Context, client *apiclient.Client, held api.PlanOut) error {
	if err := a.printResult(held, func() { a.printPlanSummary(held) }); err != nil {
		return err
	}
	if a.yes {
		if _, err := api.DeliveryPush.Do(ctx, client, api.PushIn{Plans: planHashesByNode(held.Nodes)}); err != nil {
			a.printError("cannot raise the alerts for these modules: "+err.Error(), "")
		}
	}
	return errAllHeldBack
}

// push starts a push and waits for the results. A repeated push changes nothing more, so it is retried while the controller is
// unavailable.
func (a *app) push(ctx context.Context, client *apiclient.Client, in api.PushIn) (out api.PushOut, err error) {
	err = a.retryWhileUnavailable(ctx, func() (err error) {
		out, err = api.DeliveryPush.Do(ctx, client, in)
		return err
	})
	if err != nil {
		return out, err
	}
	if i := slices.IndexFunc(out.Nodes, func(n api.NodePush) bool { return n.Release != 0 }); i >= 0 {
		if out.Parts, err = a.followPush(ctx, client, out.Nodes[i].Release); err != nil {
			return out, err
		}
	}
	out.Nodes, err = a.watchPush(ctx, client, out.Nodes)
	return out, err
}

// excludeUnpushableNodes checks the plan for nodes that are suspended or part of an unfinished rollout. If
// the user selected the nodes by name, such a node is an error. If the user passed --behind (all out-of-date
// nodes), the node is dropped with a warning.
func (a *app) excludeUnpushableNodes(plan api.PlanOut, rollouts map[string]string, behind bool) (api.PlanOut, error) {
	rest := api.PlanOut{Modules: plan.Modules, Staged: plan.Staged}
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
	behind = api.PlanOut{Modules: plan.Modules, Staged: plan.Staged}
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
			if node.Release == 0 {
				fmt.Fprintf(a.stderr, "  %s: generation %d %s\n", node.Node, node.Generation, status)
			}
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
func (a *app) reportPushResult(out api.PushOut, plan api.PlanOut, err error) error {
	states := out.Nodes
	if errors.Is(err, context.DeadlineExceeded) && len(states) > 0 {
		a.printError("timed out waiting for "+formatPendingNodeNames(states)+"; an unreachable host applies the push when it reconnects",
			"mesh node ls shows each node's progress")
	} else if err != nil {
		return err
	}
	err = a.printResult(out, func() { a.printPushResults(out, plan) })
	if err != nil {
		return err
	}
	if slices.ContainsFunc(out.Parts, func(part api.PushPart) bool { return part.Release().Failed() }) {
		return silentExit(exitPartly)
	}
	return silentExit(pushExitCode(states, plan))
}
