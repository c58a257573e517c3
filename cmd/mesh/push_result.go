package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// printPushResults prints a line for each module, and the nodes that need attention. Without releases, it lists all nodes.
func (a *app) printPushResults(out api.PushOut, plan api.PlanOut) {
	for _, part := range out.Parts {
		fmt.Fprintln(a.stdout, describeRelease(part.Release()))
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
			rows = append(rows, []string{n.Node, strconv.FormatInt(n.Generation, 10), n.State, orDash(firstLine(schema.JoinOutput(n.Message, n.Fault.Output)))})
		case n.Generation == 0:
			unreached = append(unreached, n.Node)
		}
	}
	if len(unreached) > 0 {
		fmt.Fprintln(a.stdout, "not pushed to: "+shortlist.Join(unreached, ", ", listedNodes))
	}
	if len(rows) > 0 || len(out.Parts) == 0 {
		printTable(a.stdout, "nothing was pushed", []string{"NODE", "GENERATION", "STATE", "NOTE"}, rows)
	}
	var held []string // the plan has explained these
	for _, b := range distinctHolds(plan.Nodes, nil) {
		held = append(held, b.Module)
	}
	slices.Sort(held)
	for _, module := range slices.Compact(held) {
		fmt.Fprintln(a.stdout, module+": held back")
	}
	a.printHeldBackModules(distinctHolds(pushed, plan.Nodes))
	for _, n := range out.Nodes {
		for _, warning := range n.Warnings {
			fmt.Fprintln(a.stderr, "warning: "+warning.Message)
		}
	}
}

// printHoldsElsewhere names the modules that are held back from nodes with no other change, unless the plan of the shown nodes does.
func (a *app) printHoldsElsewhere(held, shown []api.NodePlan) {
	for _, b := range distinctHolds(held, shown) {
		node := held[slices.IndexFunc(held, func(n api.NodePlan) bool { return slices.Contains(n.Blocked, b) })].Node
		a.printError(b.Module+" is held back from "+node+": "+b.Message, cmp.Or(b.Remedy, "mesh plan "+node))
	}
}

// distinctHolds returns each reason for which a module is held back once, unless one of the shown nodes has it too.
func distinctHolds(nodes, shown []api.NodePlan) (holds []api.Blocked) {
	type hold struct{ module, reason string }
	seen := map[hold]bool{}
	for i, node := range slices.Concat(shown, nodes) {
		for _, b := range node.Blocked {
			if key := (hold{b.Module, b.Reason}); !seen[key] && i >= len(shown) {
				holds = append(holds, b)
			}
		}
		for _, b := range node.Blocked { // a node can have several messages with one reason
			seen[hold{b.Module, b.Reason}] = true
		}
	}
	return holds
}
