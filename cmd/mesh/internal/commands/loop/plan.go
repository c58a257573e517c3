package loop

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func planCommand(a *cli.App) *cobra.Command {
	var exitCode, retry bool
	var module cmdline.ModuleFlag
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
		Annotations: map[string]string{cli.OutputFormatsAnnotation: "table json markdown"},
		Example:     "  mesh plan\n  mesh plan n1 --exit-code\n  mesh plan shop\n  mesh plan --ref my-branch -o markdown",
		RunE: func(cmd *cobra.Command, args []string) error {
			switch hasRef := cmd.Flags().Changed("ref"); {
			case hasRef && (len(args) > 0 || retry || cmd.Flags().Changed("module")):
				return cli.UsageError("--ref plans the whole mesh, and cannot be combined with names, --module or --retry")
			case hasRef:
				return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					return planRef(ctx, a, client, ref, exitCode)
				})
			case ref != api.RefPlanIn{} || a.Output == "markdown":
				return cli.UsageError("--repo, --prune and -o markdown require --ref")
			}
			if err := module.CheckArgs(args); err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				forNodes := func() error { return planNodes(ctx, a, client, args, exitCode, retry) }
				if len(args) != 1 {
					return forNodes()
				}
				return module.Dispatch(ctx, client, args[0], forNodes, func() error { return planModule(ctx, a, client, args[0], exitCode, retry) })
			})
		},
	}
	module.AddTo(command)
	command.Flags().BoolVar(&exitCode, "exit-code", false, "exit with code 3 if a push would change anything")
	command.Flags().BoolVar(&retry, "retry", false, "include versions that were rolled back")
	command.Flags().StringVar(&ref.Ref, "ref", "", "plan the merge of this branch, tag or commit")
	command.Flags().StringVar(&ref.Repository, "repo", "", "with --ref, the repository's URL (default: the one with the watched mesh.json, or the only one)")
	command.Flags().BoolVar(&ref.Prune, "prune", false, "with --ref, plan to apply mesh.json with --prune")
	return command
}

// planNodes prints the plan for the named nodes or, without names, for all nodes that are behind.
func planNodes(ctx context.Context, a *cli.App, client *apiclient.Client, nodes []string, exitCode, retry bool) error {
	plan, err := pushes.PlanPush(ctx, client, api.PlanIn{Nodes: nodes, Behind: len(nodes) == 0, Retry: retry})
	if err != nil {
		return err
	}
	err = a.PrintResult(plan, func() {
		planview.PrintPlan(a, plan)
		planview.PrintNotInPlan(ctx, a, client)
		if plan.Hash != "" {
			fmt.Fprintln(a.Stdout, "plan hash:", plan.Hash)
		}
	})
	switch {
	case err != nil:
		return err
	case len(plan.Uncomposed) > 0:
		return plan.UncomposedError()
	case exitCode && pushWouldChangeNodes(plan, len(nodes) > 0):
		return cli.SilentExit(cli.ExitBehind)
	}
	return nil
}

func planModule(ctx context.Context, a *cli.App, client *apiclient.Client, module string, exitCode, retry bool) error {
	plan, err := api.ReleasePreview.Do(ctx, client, api.ReleaseIn{Module: module, Retry: retry})
	if err != nil {
		return err
	}
	err = a.PrintResult(plan, func() { planview.PrintReleasePlan(a, plan, true) })
	if err == nil && exitCode && len(plan.Steps)+len(plan.Blocked) > 0 {
		return cli.SilentExit(cli.ExitBehind)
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
