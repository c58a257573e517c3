package pushes

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// PrintPushResults prints a line for each module, and the nodes that need attention. Without releases, it lists all nodes.
func PrintPushResults(a *cli.App, out api.PushOut, plan api.PlanOut) {
	for _, part := range out.Parts {
		fmt.Fprintln(a.Stdout, releases.DescribeRelease(part.Release()))
	}
	hasFailed := slices.ContainsFunc(out.Parts, func(part api.PushPart) bool { return part.Release().Failed() })
	var rows [][]string
	var unreached []string
	var pushed []api.NodePlan
	for _, n := range out.Nodes {
		pushed = append(pushed, api.NodePlan{Node: n.Node, Blocked: n.Blocked})
		followsFromModule := hasFailed && slices.Contains([]string{api.NodeRolledBack, api.PushLeft}, n.State)
		switch {
		case len(out.Parts) > 0 && n.State == api.NodeApplied:
		case !followsFromModule:
			rows = append(rows, []string{n.Node, strconv.FormatInt(n.Generation, 10), n.State, cli.OrDash(cli.FirstLine(schema.JoinOutput(n.Message, n.Fault.Output)))})
		case n.Generation == 0:
			unreached = append(unreached, n.Node)
		}
	}
	if len(unreached) > 0 {
		fmt.Fprintln(a.Stdout, "not pushed to: "+shortlist.Join(unreached, ", ", planview.ListedNodes))
	}
	if len(rows) > 0 || len(out.Parts) == 0 {
		cli.PrintTable(a.Stdout, "nothing was pushed", []string{"NODE", "GENERATION", "STATE", "NOTE"}, rows)
	}
	var held []string // the plan has explained these
	for _, b := range planview.DistinctHolds(plan.Nodes, nil) {
		held = append(held, b.Module)
	}
	slices.Sort(held)
	for _, module := range slices.Compact(held) {
		fmt.Fprintln(a.Stdout, module+": held back")
	}
	planview.PrintHeldBackModules(a, planview.DistinctHolds(pushed, plan.Nodes))
	for _, n := range out.Nodes {
		for _, warning := range n.Warnings {
			fmt.Fprintln(a.Stderr, "warning: "+warning.Message)
		}
	}
}

// printHoldsElsewhere names the modules that are held back from nodes with no other change, unless the plan of the shown nodes does.
func printHoldsElsewhere(a *cli.App, held, shown []api.NodePlan) {
	for _, b := range planview.DistinctHolds(held, shown) {
		node := held[slices.IndexFunc(held, func(n api.NodePlan) bool { return slices.Contains(n.Blocked, b) })].Node
		a.PrintError(b.Module+" is held back from "+node+": "+b.Message, cmp.Or(b.Remedy, "mesh plan "+node))
	}
}
