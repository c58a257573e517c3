package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) planCommand() *cobra.Command {
	var exitCode bool
	command := &cobra.Command{
		Use:     "plan [NODE…]",
		Short:   "Show what a push would change on the given nodes, or on all nodes with pending changes",
		Example: "  mesh plan\n  mesh plan n1 --exit-code",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				plan, err := api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: args, Behind: len(args) == 0})
				if err != nil {
					return err
				}
				if err := a.printResult(plan, func() { a.printPlan(plan) }); err != nil {
					return err
				}
				if exitCode && pushWouldChangeNodes(plan, len(args) > 0) {
					return silentExit(exitBehind)
				}
				return nil
			})
		},
	}
	command.Flags().BoolVar(&exitCode, "exit-code", false, "exit with code 3 if a push would change anything")
	return command
}

// pushWouldChangeNodes reports whether pushing the plan would change any node. A non-empty plan is not
// enough: nodes that the user named are listed even if they are up to date.
func pushWouldChangeNodes(plan api.PlanOut, nodesNamedByUser bool) bool {
	for _, node := range plan.Nodes {
		if !nodesNamedByUser && node.Suspended == "" || nodesNamedByUser && len(node.Changes)+len(node.Blocked) > 0 {
			return true
		}
	}
	return false
}

var actionSymbols = map[string]string{"create": "+", "update": "~", "recreate": "±", "restart": "±", "retry": "±", "remove": "-"}

func (a *app) printPlan(plan api.PlanOut) {
	if len(plan.Nodes) == 0 {
		fmt.Fprintln(a.stdout, "nothing would change")
		return
	}
	for _, node := range plan.Nodes {
		fmt.Fprintln(a.stdout, planTitle(node))
		for _, change := range node.Changes {
			line := fmt.Sprintf("  %s %-9s %-9s %s  %s", actionSymbols[change.Action], change.Action,
				change.Type, change.Resource, shortHashes(change.Detail))
			fmt.Fprintln(a.stdout, strings.TrimRight(line, " "))
		}
		for _, module := range slices.Sorted(maps.Keys(node.Pins)) {
			fmt.Fprintf(a.stdout, "  = %s is %s\n", module, node.Pins[module])
		}
		a.printPlanWarnings(node)
	}
}

// printPlanSummary prints each node's number of changes, interruptions and warnings. With --yes, it is shown
// instead of the full plan.
func (a *app) printPlanSummary(plan api.PlanOut) {
	for _, node := range plan.Nodes {
		fmt.Fprintln(a.stdout, planTitle(node))
		a.printPlanWarnings(node)
	}
}

// printPlanWarnings prints the resources that a push to the node would interrupt, followed by the plan's
// warnings and held-back modules. They are shown even with --yes.
func (a *app) printPlanWarnings(node api.NodePlan) {
	var interrupted []string
	for _, change := range node.Changes {
		if change.Interrupts {
			interrupted = append(interrupted, change.Resource)
		}
	}
	if len(interrupted) > 0 {
		fmt.Fprintf(a.stdout, "  interrupts: %s\n", strings.Join(interrupted, ", "))
	}
	for _, warning := range node.Warnings {
		fmt.Fprintf(a.stdout, "  warning: %s\n", warning.Message)
		if warning.Remedy != "" {
			fmt.Fprintf(a.stdout, "           %s\n", warning.Remedy)
		}
	}
	a.printHeldBackModules(node.Blocked)
}

func planTitle(node api.NodePlan) string {
	title := fmt.Sprintf("%s (%s): %s", node.Node, shortID(node.Hash), pluralize(len(node.Changes), "change"))
	if node.Suspended != "" {
		title += "; " + node.Suspended
	}
	return title
}

func (a *app) printHeldBackModules(blocked []api.Blocked) {
	for _, b := range blocked {
		fmt.Fprintf(a.stdout, "  ! %s is held back: %s\n", b.Module, b.Message)
		if b.Remedy != "" {
			fmt.Fprintf(a.stderr, "hint: %s\n", b.Remedy)
		}
	}
}
