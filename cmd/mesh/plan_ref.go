package main

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) planRef(ctx context.Context, client *apiclient.Client, in api.RefPlanIn, exitCode bool) error {
	plan, err := api.StatePlanRef.Do(ctx, client, in)
	if isMissingMethod(err, api.StatePlanRef) {
		return controllerTooOldError("plans of a ref", "")
	}
	if err != nil {
		return err
	}
	err = a.printResult(plan, func() {
		details := a.capture(func(a *app) { a.printRefPlan(plan, in.Prune) })
		if a.output == "markdown" {
			fmt.Fprintf(a.stdout, "### Mesh plan\n\n**%s**\n\n%s", summarizeRefPlan(plan), fenceText(details))
		} else {
			fmt.Fprintln(a.stdout, details+summarizeRefPlan(plan))
		}
	})
	switch {
	case err != nil:
		return err
	case len(plan.Problems) > 0:
		return &exitError{code: exitFailed, message: "the ref cannot be applied: " + firstLine(plan.Problems[0])}
	case exitCode && len(plan.Builds)+len(plan.Nodes)+countStateChanges(plan) > 0:
		return silentExit(exitBehind)
	}
	return nil
}

func countStateChanges(plan api.RefPlan) int {
	if plan.State == nil {
		return 0
	}
	return len(plan.State.Changes)
}

// summarizeRefPlan quotes nothing from the repository, so its result is safe in Markdown.
func summarizeRefPlan(plan api.RefPlan) string {
	if len(plan.Problems) > 0 {
		return pluralize(len(plan.Problems), "error")
	}
	summary := fmt.Sprintf("%s to build, %s in mesh.json, %s to release on %s", pluralize(len(plan.Builds), "module"),
		pluralize(countStateChanges(plan), "difference"), pluralize(len(plan.Releases), "module"), pluralize(len(plan.Nodes), "node"))
	if len(plan.Removals) > 0 {
		summary += ", which removes " + pluralize(len(plan.Removals), "module") + " from nodes"
	}
	return summary
}

func (a *app) printRefPlan(plan api.RefPlan, prune bool) {
	fmt.Fprintln(a.stdout, "commit", shortID(plan.Commit), plan.Subject)
	for _, problem := range plan.Problems {
		fmt.Fprintln(a.stdout, "error:", problem)
	}
	list := func(label string, modules []string) {
		if len(modules) > 0 {
			fmt.Fprintf(a.stdout, "%s: %s\n", label, strings.Join(modules, ", "))
		}
	}
	list("build", plan.Builds)
	list("only the build will show all changed resources", plan.Estimated)
	list("no source any more, which stops nothing", plan.Removed)
	if plan.State != nil && len(plan.State.Changes)+len(plan.State.Waiting) > 0 {
		fmt.Fprintln(a.stdout, "mesh.json:")
		a.printMeshJSONChanges(*plan.State, prune)
	}
	for _, module := range slices.Sorted(maps.Keys(plan.Releases)) {
		leaving := plan.Removals[module]
		staying := slices.DeleteFunc(slices.Clone(plan.Releases[module]), func(node string) bool { return slices.Contains(leaving, node) })
		if len(staying) > 0 {
			fmt.Fprintf(a.stdout, "release %s on %s\n", module, shortlist.Join(staying, ", ", listedNodes))
		}
		if len(leaving) > 0 {
			fmt.Fprintf(a.stdout, "remove %s from %s\n", module, shortlist.Join(leaving, ", ", listedNodes))
		}
	}
	var groups nodeGroups
	for _, node := range plan.Nodes {
		groups.add(node.Node, a.describeNode(node, node.Changes, node.Pins))
	}
	groups.print(a.stdout, "")
	a.printHeldBackModules(distinctHolds(plan.Nodes, nil))
}

var backticks = regexp.MustCompile("`+")

// fenceText returns lines as a Markdown code block that they cannot end.
func fenceText(lines string) string {
	fence := "```"
	for _, found := range backticks.FindAllString(lines, -1) {
		fence = max(fence, found+"`")
	}
	return fence + "text\n" + lines + fence + "\n"
}
