// Package planview prints the plans of pushes and releases.
package planview

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/meshjson"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// ListedNodes limits how many nodes a line of a plan names. The JSON output has all.
const ListedNodes = 12

// PrintPlan prints each module's release, and then what remains to say about the nodes.
func PrintPlan(a *cli.App, plan api.PlanOut) {
	if len(plan.Nodes) == 0 {
		fmt.Fprintln(a.Stdout, "nothing would change")
		PrintRolledBack(a, plan)
		return
	}
	changes := map[string]*NodeGroups{}
	for _, module := range plan.Modules {
		changes[module.Module] = &NodeGroups{}
	}
	var rest NodeGroups
	for _, node := range plan.Nodes {
		byModule := map[string][]api.Change{}
		var others []api.Change
		for _, change := range node.Changes {
			if module := schema.ModuleOf(change.Resource); changes[module] != nil {
				byModule[module] = append(byModule[module], change)
			} else {
				others = append(others, change)
			}
		}
		for module, own := range byModule {
			changes[module].Add(node.Node, "\n"+Capture(a, func(a *cli.App) { printChanges(a, "    ", own) }))
		}
		rest.Add(labelNode(node), DescribeNode(a, node, others, node.Pins))
	}
	for _, module := range plan.Modules {
		PrintReleasePlan(a, mergeSteps(module), false)
		changes[module.Module].Print(a.Stdout, "  on ")
	}
	rest.Print(a.Stdout, "")
	PrintHeldBackModules(a, DistinctHolds(plan.Nodes, nil))
}

// PrintRolledBack explains why an empty plan lacks a module's newest build.
func PrintRolledBack(a *cli.App, plan api.PlanOut) {
	for _, module := range plan.RolledBack {
		fmt.Fprintf(a.Stdout, "%s stays rolled back until its source changes; mesh deploy %[1]s --retry releases its newest build\n", module)
	}
}

// PrintPlanSummary leaves out the changed resources. With --yes, it is shown instead of the full plan.
func PrintPlanSummary(a *cli.App, plan api.PlanOut) {
	for _, module := range plan.Modules {
		PrintReleasePlan(a, mergeSteps(module), false)
	}
	var groups NodeGroups
	for _, node := range plan.Nodes {
		groups.Add(labelNode(node), DescribeNode(a, node, nil, nil))
	}
	groups.Print(a.Stdout, "")
	PrintHeldBackModules(a, DistinctHolds(plan.Nodes, nil))
}

func labelNode(node api.NodePlan) string { return node.Node + " (" + cli.ShortID(node.Hash) + ")" }

// DescribeNode returns the text of one node's plan, without the node's name.
func DescribeNode(a *cli.App, node api.NodePlan, changes []api.Change, pins map[string]api.Pin) string {
	return Capture(a, func(a *cli.App) {
		fmt.Fprintln(a.Stdout, strings.TrimSuffix(" "+cli.Pluralize(len(node.Changes), "change")+"; "+node.Suspended, "; "))
		printChanges(a, "  ", changes)
		for _, module := range slices.Sorted(maps.Keys(pins)) {
			fmt.Fprintf(a.Stdout, "  = %s is %s\n", module, pins[module])
		}
		printPlanWarnings(a, node)
	})
}

// Capture returns what write prints to standard output.
func Capture(a *cli.App, write func(*cli.App)) string {
	var text strings.Builder
	redirected := *a
	redirected.Stdout = &text
	write(&redirected)
	return text.String()
}

// mergeSteps puts the nodes of each batch on one line.
func mergeSteps(plan api.ReleasePlan) api.ReleasePlan {
	plan.Steps = api.MergeBatches(plan.Steps, func(nodes []string) string { return shortlist.Join(nodes, ", ", ListedNodes) })
	if len(plan.Nodes) > ListedNodes {
		plan.Nodes = []string{cli.Pluralize(len(plan.Nodes), "node")}
	}
	return plan
}

// NodeGroups prints a text once for all the nodes that have it.
type NodeGroups struct {
	texts  []string
	byText map[string][]string
}

// Add records the text of a node.
func (g *NodeGroups) Add(node, text string) {
	if g.byText == nil {
		g.byText = map[string][]string{}
	}
	if g.byText[text] == nil {
		g.texts = append(g.texts, text)
	}
	g.byText[text] = append(g.byText[text], node)
}

// Print prints each distinct text once, after the names of its nodes.
func (g *NodeGroups) Print(w io.Writer, prefix string) {
	for _, text := range g.texts {
		fmt.Fprintf(w, "%s%s:%s", prefix, shortlist.Join(g.byText[text], ", ", ListedNodes), text)
	}
}

// PrintNotInPlan lists the commits that a push leaves out, because they are not built or applied yet.
func PrintNotInPlan(ctx context.Context, a *cli.App, client *apiclient.Client) {
	behind, err := api.ModuleBehind.Do(ctx, client, api.None{})
	if err != nil {
		return // an operator who may not read modules can still push
	}
	list := func(modules []api.ModuleStatus, format string) {
		var names []string
		for _, module := range modules {
			names = append(names, module.Module)
		}
		if len(names) > 0 {
			fmt.Fprintf(a.Stdout, format, strings.Join(names, ", "))
		}
	}
	list(behind.Modules, "not built yet: %s; run mesh build --behind\n")
	list(behind.Broken, "cannot be built: %s; mesh behind shows why\n")
	if meshjson.DiffersFromMeshJSON(behind.State) {
		meshjson.PrintMeshJSONDifferences(a, behind.State)
	}
}

// PrintReleasePlan prints a release's steps and warnings. With details, it includes each changed resource.
func PrintReleasePlan(a *cli.App, plan api.ReleasePlan, details bool) {
	version, nodes := cli.ShortID(plan.Manifest), strings.Join(plan.Nodes, ", ")
	if plan.Previous != "" && plan.Manifest != "" && plan.Previous != plan.Manifest {
		version = cli.ShortID(plan.Previous) + " → " + version
	}
	switch {
	case len(plan.Steps) > 0 && len(plan.Nodes) == 0:
		fmt.Fprintf(a.Stdout, "%s: no replica remains\n", plan.Module)
	case len(plan.Steps) > 0:
		fmt.Fprintf(a.Stdout, "%s: %s on %s\n", plan.Module, version, nodes)
	case len(plan.Blocked) > 0: // printed with the warnings
	case len(plan.Nodes) == 0:
		fmt.Fprintf(a.Stdout, "%s is not assigned to any node\n", plan.Module)
	default:
		fmt.Fprintf(a.Stdout, "%s is up to date: %s on %s\n", plan.Module, version, nodes)
	}
	for _, change := range plan.Inputs {
		fmt.Fprintf(a.Stdout, "  %s\n", change)
	}
	for i, step := range plan.Steps {
		batch := ""
		if step.Batch > 0 {
			batch = fmt.Sprintf(" (batch %d)", step.Batch)
		}
		fmt.Fprintf(a.Stdout, "  %d. %s%s\n", i+1, step, batch)
		if details {
			printChanges(a, "     ", step.Changes)
		}
	}
	if waiting := plan.UnplacedReplicas(); len(waiting) > 0 {
		plan.Warnings = append(plan.Warnings, api.PlanWarning{
			Message: fmt.Sprintf("no node for %d of %d replicas: %s", len(waiting), len(plan.Placed.Reservations), waiting[0].Reason),
			Remedy:  "a node runs at most one replica of a module; deploy again when more nodes fit",
		})
	}
	printPlanWarnings(a, api.NodePlan{Warnings: plan.Warnings})
	PrintHeldBackModules(a, plan.Blocked)
}

// DistinctHolds returns each reason for which a module is held back once, unless one of the shown nodes has it too.
func DistinctHolds(nodes, shown []api.NodePlan) (holds []api.Blocked) {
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
