package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) pushCommand() *cobra.Command {
	var behind bool
	var how waving
	command := &cobra.Command{
		Use:   "push --behind [--wave 10%] | push NODE…",
		Short: "Send nodes the declaration that follows from their assignments",
		Long: "Send nodes the declaration that follows from their assignments. The plan is shown first,\nand exactly that plan is pushed.\n" +
			"With --wave it goes out to so many nodes at a time, in the order of their names, and stops at\n" +
			"the first wave that not every node has applied.\n\n" + exitHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case behind && len(args) > 0:
				return usage("--behind and nodes by name are different requests; give one")
			case !behind && len(args) == 0:
				return usage("say where to push: --behind, or nodes by name")
			}
			if _, err := how.check(1); err != nil {
				return err
			}
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return a.push(ctx, client, api.PlanIn{Nodes: args, Behind: behind}, how)
			})
		},
	}
	command.Flags().BoolVar(&behind, "behind", false, "push to every node that is behind")
	command.Flags().StringVar(&how.size, "wave", "", "so many nodes at a time, as a number or a share of them (default all at once)")
	command.Flags().BoolVar(&how.detach, "detach", false, "have the controller carry out the waves: mesh rollout ls shows how far it is")
	command.Flags().DurationVar(&how.soak, "soak", 0, "with --detach, how long a wave has to work before the next")
	return command
}

func (a *app) push(ctx context.Context, client *apiclient.Client, in api.PlanIn, how waving) error {
	plan, err := api.DeliveryPlan.Do(ctx, client, in)
	if err != nil {
		return err
	}
	nothing := api.PushOut{Nodes: []api.NodePush{}}
	if len(plan.Nodes) == 0 {
		return a.show(nothing, func() { fmt.Fprintln(a.stdout, "nothing is behind") })
	}
	if plan, err = a.leaveOut(plan, a.underWay(ctx, client), in.Behind); err != nil {
		return err
	}
	if len(plan.Nodes) == 0 {
		return a.show(nothing, func() { fmt.Fprintln(a.stdout, "nothing else is behind") })
	}
	if in.Behind {
		behind, held := pushable(plan)
		if len(behind.Nodes) == 0 {
			return errors.Join(a.show(held, func() { a.printSizes(held) }), said(exitBlocked))
		}
		for _, node := range held.Nodes {
			for _, b := range node.Blocked {
				a.complain(b.Module+" is held back from "+node.Node+": "+b.Message, cmp.Or(b.Remedy, "mesh plan "+node.Node))
			}
		}
		plan = behind
	}
	size, err := how.check(len(plan.Nodes))
	if err != nil {
		return err
	}
	shown := a.printPlan
	if a.yes {
		shown = a.printSizes
	}
	if err := a.offer(ctx, func() { shown(plan) }, "push this?"); err != nil {
		return err
	}
	if how.detach {
		return a.startRollout(ctx, client, plan, how)
	}
	return a.pushWaves(ctx, client, plan, size)
}

// leaveOut takes nodes that are suspended, or that a rollout is on its way to, out of a plan of what is behind,
// and says so. By name they are refused.
func (a *app) leaveOut(plan api.PlanOut, rollouts map[string]string, behind bool) (api.PlanOut, error) {
	var rest api.PlanOut
	for _, node := range plan.Nodes {
		rollout := rollouts[node.Node]
		switch {
		case rollout != "" && behind:
			fmt.Fprintf(a.stderr, "%s is left out: rollout %s is on its way to it\n", node.Node, rollout)
		case rollout != "":
			return rest, &outcome{code: exitBlocked, message: "rollout " + rollout + " is on its way to " + node.Node, hints: []string{"mesh rollout cancel " + rollout + ", or wait for it"}}
		case node.Suspended == "":
			rest.Nodes = append(rest.Nodes, node)
		case behind:
			fmt.Fprintf(a.stderr, "%s is left out: %s\n", node.Node, node.Suspended)
		default:
			return rest, &outcome{code: exitBlocked, message: node.Node + " is " + node.Suspended, hints: []string{"mesh node resume " + node.Node}}
		}
	}
	return rest, nil
}

// pushable takes apart the nodes that a push would tell something, and those where all that is
// left to do is held back: telling them again what they have done would change nothing.
func pushable(plan api.PlanOut) (behind, held api.PlanOut) {
	for _, node := range plan.Nodes {
		if node.Behind {
			behind.Nodes = append(behind.Nodes, node)
		} else {
			held.Nodes = append(held.Nodes, node)
		}
	}
	return behind, held
}

// watchPush waits for every pushed node to settle, and says what changes on the way.
func (a *app) watchPush(ctx context.Context, client *apiclient.Client, nodes []api.NodePush) ([]api.NodePush, error) {
	states := map[string]api.NodePush{}
	generations := map[string]int64{}
	for _, node := range nodes {
		states[node.Node] = node
		if node.State == api.NodePushed {
			generations[node.Node] = node.Generation
			what := "pushed"
			if node.Again {
				what = "stands; there is nothing new to push"
			}
			fmt.Fprintf(a.stderr, "  %s: generation %d %s\n", node.Node, node.Generation, what)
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
		err := a.patiently(ctx, func() (err error) {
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

// unsettled names the nodes of which it is not known yet what becomes of the push.
func unsettled(nodes []api.NodePush) string {
	var names []string
	for _, node := range nodes {
		if node.State == api.NodePushed || node.State == api.PushWaiting {
			names = append(names, node.Node)
		}
	}
	return strings.Join(names, ", ")
}

func (a *app) printPushed(nodes []api.NodePush) {
	rows := make([][]string, 0, len(nodes))
	for _, n := range nodes {
		rows = append(rows, []string{n.Node, strconv.FormatInt(n.Generation, 10), n.State, orDash(firstLine(n.Message))})
	}
	table(a.stdout, "nothing was pushed", []string{"NODE", "GENERATION", "STATE", "NOTE"}, rows)
	for _, n := range nodes {
		a.printBlocked(n.Blocked)
	}
}

func pushExit(nodes []api.NodePush, plan api.PlanOut) int {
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

// concludePush says what became of a push, and gives the exit code.
func (a *app) concludePush(states []api.NodePush, plan api.PlanOut, err error) error {
	if errors.Is(err, context.DeadlineExceeded) && len(states) > 0 {
		a.complain("timed out waiting for "+unsettled(states)+"; a host that is away takes what was pushed when it is back", "mesh node ls shows which hosts have")
	} else if err != nil {
		return err
	}
	if err := a.show(api.PushOut{Nodes: states}, func() { a.printPushed(states) }); err != nil {
		return err
	}
	return said(pushExit(states, plan))
}
