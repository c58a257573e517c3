// Package pushes plans, confirms and follows a push, in waves if requested.
package pushes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// PlanAndPush plans a push, has the user confirm it, and runs it.
func PlanAndPush(ctx context.Context, a *cli.App, client *apiclient.Client, in api.PlanIn, waves WaveOptions) error {
	plan, err := PlanPush(ctx, client, in)
	if err != nil {
		return err
	}
	if waves.Expect != "" && plan.Hash != waves.Expect {
		return errUnexpectedPlan
	}
	if err := ConfirmAndPush(ctx, a, client, plan, in.Behind, waves); err != nil {
		return errors.Join(err, plan.UncomposedError())
	}
	return plan.UncomposedError()
}

var errUnexpectedPlan = &cli.ExitError{
	Code: cli.ExitBlocked, Message: "the plan is not the one that --expect names; nothing was pushed",
	Hints: []string{"review mesh plan again, with the same nodes and --retry as the push"},
}

// ErrAllHeldBack means that nothing was pushed, because every pending change is held back.
var ErrAllHeldBack = cli.SilentExit(cli.ExitBlocked)

// ConfirmAndPush prints a plan, asks for confirmation and pushes it. allBehind means that the user did not name
// the nodes, so those that cannot be pushed are skipped.
func ConfirmAndPush(ctx context.Context, a *cli.App, client *apiclient.Client, plan api.PlanOut, allBehind bool, waves WaveOptions) (err error) {
	nothing := api.PushOut{Nodes: []api.NodePush{}}
	if len(plan.Nodes) == 0 {
		return a.PrintResult(nothing, func() {
			fmt.Fprintln(a.Stdout, "nothing is behind")
			planview.PrintRolledBack(a, plan)
			planview.PrintNotInPlan(ctx, a, client)
		})
	}
	planned := len(plan.Nodes)
	if waves.Expect != "" && allBehind { // the reviewed plan shows that these are skipped
		plan.Nodes = slices.DeleteFunc(plan.Nodes, func(node api.NodePlan) bool { return node.Suspended != "" })
	}
	if plan, err = ExcludeUnpushableNodes(a, plan, allBehind && waves.Expect == ""); err != nil {
		return err
	}
	if len(plan.Nodes) == 0 {
		return a.PrintResult(nothing, func() { fmt.Fprintln(a.Stdout, "nothing else is behind") })
	}
	if len(plan.Nodes) < planned && len(plan.Modules) > 0 && waves.Expect == "" { // their steps name the excluded nodes
		if plan, err = PlanPush(ctx, client, waves.PlanRequest(NodeNames(plan.Nodes))); err != nil {
			return err
		}
	}
	if allBehind {
		behind, held := splitHeldBackNodes(plan)
		if len(behind.Nodes) == 0 {
			return reportAllHeldBack(ctx, a, client, held)
		}
		printHoldsElsewhere(a, held.Nodes, behind.Nodes)
		plan = behind
	}
	in, err := waves.request(plan)
	if err != nil {
		return err
	}
	show := func() {
		if a.Yes {
			planview.PrintPlanSummary(a, plan)
		} else {
			planview.PrintPlan(a, plan)
		}
		planview.PrintNotInPlan(ctx, a, client)
	}
	if err := a.ConfirmPlan(ctx, show, "push this?"); err != nil {
		return err
	}
	if waves.Detach {
		return startRollout(ctx, a, client, in, waves.Soak)
	}
	out, err := push(ctx, a, client, in)
	return ReportPushResult(a, out, plan, err)
}

// reportAllHeldBack ends a push whose changes are all held back. Nobody may read the output of an unattended one, so it still makes its
// request, which changes nothing and raises the alerts.
func reportAllHeldBack(ctx context.Context, a *cli.App, client *apiclient.Client, held api.PlanOut) error {
	if err := a.PrintResult(held, func() { planview.PrintPlanSummary(a, held) }); err != nil {
		return err
	}
	if a.Yes {
		if _, err := api.DeliveryPush.Do(ctx, client, api.PushIn{Plans: PlanHashesByNode(held.Nodes)}); err != nil {
			a.PrintError("cannot raise the alerts for these modules: "+err.Error(), "")
		}
	}
	return ErrAllHeldBack
}

// push starts a push and waits for the results. A repeated push changes nothing more, so it is retried while the controller is
// unavailable.
func push(ctx context.Context, a *cli.App, client *apiclient.Client, in api.PushIn) (out api.PushOut, err error) {
	err = a.RetryWhileUnavailable(ctx, func() (err error) {
		out, err = api.DeliveryPush.Do(ctx, client, in)
		return err
	})
	if err != nil {
		return out, err
	}
	if i := slices.IndexFunc(out.Nodes, func(n api.NodePush) bool { return n.Release != 0 }); i >= 0 {
		if out.Parts, err = FollowPush(ctx, a, client, out.Nodes[i].Release); err != nil {
			return out, err
		}
	}
	out.Nodes, err = WatchPush(ctx, a, client, out.Nodes)
	return out, err
}

// ExcludeUnpushableNodes reports the nodes that the controller would refuse: those that are suspended or in a rollout. If
// the user selected the nodes by name, such a node is an error. If the user passed --behind (all out-of-date
// nodes), the node is dropped with a warning.
func ExcludeUnpushableNodes(a *cli.App, plan api.PlanOut, behind bool) (api.PlanOut, error) {
	rest := api.PlanOut{Modules: plan.Modules}
	for _, node := range plan.Nodes {
		rollout := node.Rollout
		switch {
		case rollout != "" && behind:
			fmt.Fprintf(a.Stderr, "%s is skipped: it is part of unfinished rollout %s\n", node.Node, rollout)
		case rollout != "":
			return rest, &cli.ExitError{
				Code: cli.ExitBlocked, Message: node.Node + " is part of unfinished rollout " + rollout,
				Hints: []string{"mesh rollout cancel " + rollout + ", or wait for it"},
			}
		case node.Suspended == "":
			rest.Nodes = append(rest.Nodes, node)
		case behind:
			fmt.Fprintf(a.Stderr, "%s is skipped: %s\n", node.Node, node.Suspended)
		default:
			return rest, &cli.ExitError{Code: cli.ExitBlocked, Message: node.Node + " is " + node.Suspended, Hints: []string{"mesh node resume " + node.Node}}
		}
	}
	return rest, nil
}

// splitHeldBackNodes splits a plan in two. behind has the nodes that a push would change. held has the nodes
// with nothing to push, because all their pending changes are blocked.
func splitHeldBackNodes(plan api.PlanOut) (behind, held api.PlanOut) {
	behind = api.PlanOut{Modules: plan.Modules}
	for _, node := range plan.Nodes {
		if node.Behind {
			behind.Nodes = append(behind.Nodes, node)
		} else {
			held.Nodes = append(held.Nodes, node)
		}
	}
	return behind, held
}

// WatchPush waits until every pushed node has a final state, and prints progress.
func WatchPush(ctx context.Context, a *cli.App, client *apiclient.Client, nodes []api.NodePush) ([]api.NodePush, error) {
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
				fmt.Fprintf(a.Stderr, "  %s: generation %d %s\n", node.Node, node.Generation, status)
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
		err := a.RetryWhileUnavailable(ctx, func() (err error) {
			watched, err = api.DeliveryWatch.Do(ctx, client, api.DeliveryWatchIn{Generations: generations})
			return err
		})
		if err != nil {
			return collect(), err
		}
		for _, node := range watched.Nodes {
			if node.State == api.PushWaiting && node.Message != states[node.Node].Message {
				fmt.Fprintf(a.Stderr, "  %s: %s\n", node.Node, cli.FirstLine(node.Message))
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
			return cli.ExitPartly
		}
	}
	for _, node := range plan.Nodes {
		if len(node.Blocked) > 0 {
			return cli.ExitPartly
		}
	}
	return cli.ExitDone
}

// ReportPushResult prints the result of a push and returns an error that carries the exit code.
func ReportPushResult(a *cli.App, out api.PushOut, plan api.PlanOut, err error) error {
	states := out.Nodes
	if errors.Is(err, context.DeadlineExceeded) && len(states) > 0 {
		a.PrintError("timed out waiting for "+formatPendingNodeNames(states)+"; an unreachable host applies the push when it reconnects",
			"mesh node ls shows each node's progress")
	} else if err != nil {
		return err
	}
	err = a.PrintResult(out, func() { PrintPushResults(a, out, plan) })
	if err != nil {
		return err
	}
	if slices.ContainsFunc(out.Parts, func(part api.PushPart) bool { return part.Release().Failed() }) {
		return cli.SilentExit(cli.ExitPartly)
	}
	return cli.SilentExit(pushExitCode(states, plan))
}

// PlanPush returns the plan of a push with its modules' releases.
func PlanPush(ctx context.Context, client *apiclient.Client, in api.PlanIn) (api.PlanOut, error) {
	in.Modules = true
	return api.DeliveryPlan.Do(ctx, client, in)
}
