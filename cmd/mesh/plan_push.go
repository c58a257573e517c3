package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// listedNodes limits how many nodes a line of a plan names. The JSON output has all.
const listedNodes = 12

// planPush returns the plan of a push with its modules' releases, or without them from an older controller.
func planPush(ctx context.Context, client *apiclient.Client, in api.PlanIn) (api.PlanOut, error) {
	in.Modules = true
	plan, err := api.DeliveryPlan.Do(ctx, client, in)
	if _, older := errorSubject(err, api.ReasonUnknownField); older {
		return api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: in.Nodes, Behind: in.Behind, Retry: in.Retry})
	}
	return plan, err
}

// printPlan prints each module's release, and then what remains to say about the nodes.
func (a *app) printPlan(plan api.PlanOut) {
	if len(plan.Nodes) == 0 {
		fmt.Fprintln(a.stdout, "nothing would change")
		a.printRolledBack(plan)
		return
	}
	changes := map[string]*nodeGroups{}
	for _, module := range plan.Modules {
		changes[module.Module] = &nodeGroups{}
	}
	var rest nodeGroups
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
			changes[module].add(node.Node, "\n"+a.capture(func(a *app) { a.printChanges("    ", own) }))
		}
		rest.add(labelNode(node), a.describeNode(node, others, node.Pins))
	}
	for _, module := range plan.Modules {
		a.printReleasePlan(mergeSteps(module), false)
		changes[module.Module].print(a.stdout, "  on ")
	}
	rest.print(a.stdout, "")
	a.printHeldBackModules(distinctHolds(plan.Nodes, nil))
}

// printRolledBack explains why an empty plan lacks a module's newest build.
func (a *app) printRolledBack(plan api.PlanOut) {
	for _, module := range plan.RolledBack {
		fmt.Fprintf(a.stdout, "%s stays rolled back until its source changes; mesh deploy %[1]s --retry releases its newest build\n", module)
	}
}

// printPlanSummary leaves out the changed resources. With --yes, it is shown instead of the full plan.
func (a *app) printPlanSummary(plan api.PlanOut) {
	for _, module := range plan.Modules {
		a.printReleasePlan(mergeSteps(module), false)
	}
	var groups nodeGroups
	for _, node := range plan.Nodes {
		groups.add(labelNode(node), a.describeNode(node, nil, nil))
	}
	groups.print(a.stdout, "")
	a.printHeldBackModules(distinctHolds(plan.Nodes, nil))
}

func labelNode(node api.NodePlan) string { return node.Node + " (" + shortID(node.Hash) + ")" }

func (a *app) describeNode(node api.NodePlan, changes []api.Change, pins map[string]api.Pin) string {
	return a.capture(func(a *app) {
		fmt.Fprintln(a.stdout, strings.TrimSuffix(" "+pluralize(len(node.Changes), "change")+"; "+node.Suspended, "; "))
		a.printChanges("  ", changes)
		for _, module := range slices.Sorted(maps.Keys(pins)) {
			fmt.Fprintf(a.stdout, "  = %s is %s\n", module, pins[module])
		}
		a.printPlanWarnings(node)
	})
}

// capture returns what write prints to standard output.
func (a *app) capture(write func(*app)) string {
	var text strings.Builder
	redirected := *a
	redirected.stdout = &text
	write(&redirected)
	return text.String()
}

// mergeSteps puts the nodes of each batch on one line.
func mergeSteps(plan api.ReleasePlan) api.ReleasePlan {
	plan.Steps = api.MergeBatches(plan.Steps, func(nodes []string) string { return shortlist.Join(nodes, ", ", listedNodes) })
	if len(plan.Nodes) > listedNodes {
		plan.Nodes = []string{pluralize(len(plan.Nodes), "node")}
	}
	return plan
}

// nodeGroups prints a text once for all the nodes that have it.
type nodeGroups struct {
	texts  []string
	byText map[string][]string
}

func (g *nodeGroups) add(node, text string) {
	if g.byText == nil {
		g.byText = map[string][]string{}
	}
	if g.byText[text] == nil {
		g.texts = append(g.texts, text)
	}
	g.byText[text] = append(g.byText[text], node)
}

func (g *nodeGroups) print(w io.Writer, prefix string) {
	for _, text := range g.texts {
		fmt.Fprintf(w, "%s%s:%s", prefix, shortlist.Join(g.byText[text], ", ", listedNodes), text)
	}
}

// printNotInPlan lists the commits that a push leaves out, because they are not built or applied yet.
func (a *app) printNotInPlan(ctx context.Context, client *apiclient.Client) {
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
			fmt.Fprintf(a.stdout, format, strings.Join(names, ", "))
		}
	}
	list(behind.Modules, "not built yet: %s; run mesh build --behind\n")
	list(behind.Broken, "cannot be built: %s; mesh behind shows why\n")
	if differsFromMeshJSON(behind.State) {
		a.printMeshJSONDifferences(behind.State)
	}
}
