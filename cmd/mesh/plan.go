package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) planCommand() *cobra.Command {
	var exitCode, retry bool
	var module moduleFlag
	var ref api.RefPlanIn
	command := &cobra.Command{
		Use:   "plan [NODE…] | plan MODULE | plan --ref REF",
		Short: "Show what a push would change on nodes, or what deploying a module's last build would do",
		Long: "Show what a push would change on nodes, or what deploying a module's last build would do.\n" +
			"Each changed module is listed with its commit, settings, steps and resources. The plan ends with\n" +
			"the commits that are not built or applied yet, and with its hash for 'mesh push --expect'.\n\n" +
			"    create, remove  the resource is added or removed\n" +
			"    update          it changes in place; a service restarts unless only \"health\", \"after\" or\n" +
			"                    \"restart-on\" changed\n" +
			"    recreate        the container is replaced: its definition, files or secret values changed\n" +
			"    restart         an env file, an archive that it uses or a \"restart-on\" resource changed\n" +
			"    retry           the last push did not apply it, and the host will try again\n\n" +
			"The line \"interrupts:\" lists the containers and services that the push stops. The plan warns of a\n" +
			"changed file whose container will not restart, an empty volume whose data stays elsewhere, a release\n" +
			"job, a switch to another database, and a retry. It compares a rolled-back module with the release\n" +
			"that still runs. It cannot see changes to files that Mesh does not manage, such as an env file\n" +
			"edited on the node.\n\n" +
			"With --ref, it shows what building, applying and pushing would do if the watched branch had that\n" +
			"ref's files. It builds and changes nothing. -o markdown formats that plan for a pull request.",
		Annotations: map[string]string{outputFormatsAnnotation: "table json markdown"},
		Example:     "  mesh plan\n  mesh plan n1 --exit-code\n  mesh plan shop\n  mesh plan --ref my-branch -o markdown",
		RunE: func(cmd *cobra.Command, args []string) error {
			switch hasRef := cmd.Flags().Changed("ref"); {
			case hasRef && (len(args) > 0 || retry || cmd.Flags().Changed("module")):
				return usageError("--ref plans the whole mesh, and cannot be combined with names, --module or --retry")
			case hasRef:
				return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					return a.planRef(ctx, client, ref, exitCode)
				})
			case ref != api.RefPlanIn{} || a.output == "markdown":
				return usageError("--repo, --prune and -o markdown require --ref")
			}
			if err := module.checkArgs(args); err != nil {
				return err
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				forNodes := func() error { return a.planNodes(ctx, client, args, exitCode, retry) }
				if len(args) != 1 {
					return forNodes()
				}
				return module.dispatch(ctx, client, args[0], forNodes, func() error { return a.planModule(ctx, client, args[0], exitCode, retry) })
			})
		},
	}
	module.addTo(command)
	command.Flags().BoolVar(&exitCode, "exit-code", false, "exit with code 3 if a push would change anything")
	command.Flags().BoolVar(&retry, "retry", false, "include versions that were rolled back")
	command.Flags().StringVar(&ref.Ref, "ref", "", "plan the merge of this branch, tag or commit")
	command.Flags().StringVar(&ref.Repository, "repo", "", "with --ref, the repository's URL (default: the one with the watched mesh.json, or the only one)")
	command.Flags().BoolVar(&ref.Prune, "prune", false, "with --ref, plan to apply mesh.json with --prune")
	return command
}

// planNodes prints the plan for the named nodes or, without names, for all nodes that are behind.
func (a *app) planNodes(ctx context.Context, client *apiclient.Client, nodes []string, exitCode, retry bool) error {
	plan, err := planPush(ctx, client, api.PlanIn{Nodes: nodes, Behind: len(nodes) == 0, Retry: retry})
	if err != nil {
		return err
	}
	err = a.printResult(plan, func() {
		a.printPlan(plan)
		a.printNotInPlan(ctx, client)
		if plan.Hash != "" {
			fmt.Fprintln(a.stdout, "plan hash:", plan.Hash)
		}
	})
	switch {
	case err != nil:
		return err
	case len(plan.Uncomposed) > 0:
		return plan.UncomposedError()
	case exitCode && pushWouldChangeNodes(plan, len(nodes) > 0):
		return silentExit(exitBehind)
	}
	return nil
}

func (a *app) planModule(ctx context.Context, client *apiclient.Client, module string, exitCode, retry bool) error {
	plan, err := api.ReleasePreview.Do(ctx, client, api.ReleaseIn{Module: module, Retry: retry})
	if err != nil {
		return explainMissingReleases(err)
	}
	err = a.printResult(plan, func() { a.printReleasePlan(plan, true) })
	if err == nil && exitCode && len(plan.Steps)+len(plan.Blocked) > 0 {
		return silentExit(exitBehind)
	}
	return err
}

// pushWouldChangeNodes reports whether pushing the plan would change any node. A non-empty plan is not
// enough: nodes that the user named are listed even if they are up to date.
func pushWouldChangeNodes(plan api.PlanOut, nodesNamedByUser bool) bool {
	for _, node := range plan.Nodes {
		if (!nodesNamedByUser && node.Suspended == "") || (nodesNamedByUser && len(node.Changes)+len(node.Blocked) > 0) {
			return true
		}
	}
	return false
}

var actionSymbols = map[string]string{"create": "+", "update": "~", "recreate": "±", "restart": "±", "retry": "±", "remove": "-"}

func (a *app) printChanges(indent string, changes []api.Change) {
	for _, c := range changes {
		line := fmt.Sprintf("%s%s %-9s %-9s %s  %s", indent, actionSymbols[c.Action], c.Action, c.Type, c.Resource, shortHashes(c.Detail))
		fmt.Fprintln(a.stdout, strings.TrimRight(line, " "))
	}
}

// printPlanWarnings prints a plan's interruptions and warnings. They are shown even with --yes.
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
}

func (a *app) printHeldBackModules(blocked []api.Blocked) {
	for _, b := range blocked {
		fmt.Fprintf(a.stdout, "  ! %s is held back: %s\n", b.Module, b.Message)
		if b.Remedy != "" {
			fmt.Fprintf(a.stderr, "hint: %s\n", b.Remedy)
		}
	}
}
