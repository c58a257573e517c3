package loop

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/meshjson"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func planRef(ctx context.Context, a *cli.App, client *apiclient.Client, in api.RefPlanIn, exitCode bool) error {
	plan, err := api.StatePlanRef.Do(ctx, client, in)
	if err != nil {
		return err
	}
	err = a.PrintResult(plan, func() {
		details := planview.Capture(a, func(a *cli.App) { printRefPlan(a, plan, in.Prune) })
		if a.Output == "markdown" {
			fmt.Fprintf(a.Stdout, "### Mesh plan\n\n**%s**\n\n%s", summarizeRefPlan(plan), fenceText(details))
		} else {
			fmt.Fprintln(a.Stdout, details+summarizeRefPlan(plan))
		}
	})
	switch {
	case err != nil:
		return err
	case len(plan.Problems) > 0:
		return &cli.ExitError{Code: cli.ExitFailed, Message: "the ref cannot be applied: " + cli.FirstLine(plan.Problems[0])}
	case exitCode && len(plan.Builds)+len(plan.Nodes)+countStateChanges(plan) > 0:
		return cli.SilentExit(cli.ExitBehind)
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
		return cli.Pluralize(len(plan.Problems), "error")
	}
	summary := fmt.Sprintf("%s to build, %s in mesh.json, %s to release on %s", cli.Pluralize(len(plan.Builds), "module"),
		cli.Pluralize(countStateChanges(plan), "difference"), cli.Pluralize(len(plan.Releases), "module"), cli.Pluralize(len(plan.Nodes), "node"))
	if len(plan.Removals) > 0 {
		summary += ", which removes " + cli.Pluralize(len(plan.Removals), "module") + " from nodes"
	}
	return summary
}

func printRefPlan(a *cli.App, plan api.RefPlan, prune bool) {
	fmt.Fprintln(a.Stdout, "commit", cli.ShortID(plan.Commit), plan.Subject)
	for _, problem := range plan.Problems {
		fmt.Fprintln(a.Stdout, "error:", problem)
	}
	list := func(label string, modules []string) {
		if len(modules) > 0 {
			fmt.Fprintf(a.Stdout, "%s: %s\n", label, strings.Join(modules, ", "))
		}
	}
	list("build", plan.Builds)
	list("only the build will show all changed resources", plan.Estimated)
	list("no source any more, which stops nothing", plan.Removed)
	if plan.State != nil && len(plan.State.Changes)+len(plan.State.Waiting) > 0 {
		fmt.Fprintln(a.Stdout, "mesh.json:")
		meshjson.PrintMeshJSONChanges(a, *plan.State, prune)
	}
	for _, module := range slices.Sorted(maps.Keys(plan.Releases)) {
		leaving := plan.Removals[module]
		staying := slices.DeleteFunc(slices.Clone(plan.Releases[module]), func(node string) bool { return slices.Contains(leaving, node) })
		if len(staying) > 0 {
			fmt.Fprintf(a.Stdout, "release %s on %s\n", module, shortlist.Join(staying, ", ", planview.ListedNodes))
		}
		if len(leaving) > 0 {
			fmt.Fprintf(a.Stdout, "remove %s from %s\n", module, shortlist.Join(leaving, ", ", planview.ListedNodes))
		}
	}
	var groups planview.NodeGroups
	for _, node := range plan.Nodes {
		groups.Add(node.Node, planview.DescribeNode(a, node, node.Changes, node.Pins))
	}
	groups.Print(a.Stdout, "")
	planview.PrintHeldBackModules(a, planview.DistinctHolds(plan.Nodes, nil))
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
