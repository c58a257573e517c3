package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/cmd/mesh/internal/planview"
	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func cordonCommand(a *cli.App) *cobra.Command {
	var in api.NodeCordonIn
	command := &cobra.Command{
		Use:     "cordon NODE [--reason TEXT]",
		Short:   "Block new assignments to a node; its modules keep running and receiving pushes",
		Example: "  mesh node cordon n2 --reason \"disk replacement\"",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.NodeCordon.Do(ctx, client, in); err != nil {
					return err
				}
				return a.PrintDone("%s is cordoned: new assignments are blocked until mesh node uncordon %s", in.Node, in.Node)
			})
		},
	}
	command.Flags().StringVar(&in.Reason, "reason", "", "why the node is cordoned; shown to other operators")
	return command
}

func uncordonCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "uncordon NODE",
		Short: "Allow new assignments to a node again, and restore the modules that 'mesh node drain' removed",
		Long: "Allow new assignments to a node. Modules that a drain removed are reassigned with their\n" +
			"settings, bindings and user-supplied secrets. The resulting plan is shown and then pushed. Replicas\n" +
			"that were waiting for a node start with the version that is already deployed.\n\n" + cli.ExitHelp,
		Example: "  mesh node uncordon n2",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return uncordonNode(ctx, a, client, args[0])
			})
		},
	}
}

func uncordonNode(ctx context.Context, a *cli.App, client *apiclient.Client, node string) error {
	out, err := api.NodeUncordon.Do(ctx, client, api.NodeRef{Node: node})
	if err != nil {
		return err
	}
	if err := startReplicas(ctx, a, client, node, out.Placed); err != nil {
		fmt.Fprintf(a.Stderr, "%s is uncordoned; mesh plan %[1]s shows what is not running there yet\n", node)
		return err
	}
	if len(out.Back) == 0 {
		return a.PrintDone("%s is uncordoned", node)
	}
	fmt.Fprintf(a.Stderr, "%s is uncordoned; restored modules: %s\n", node, strings.Join(out.Back, ", "))
	for _, note := range out.Notes {
		fmt.Fprintln(a.Stderr, "note: "+note)
	}
	err = pushes.PlanAndPush(ctx, a, client, api.PlanIn{Nodes: []string{node}}, pushes.WaveOptions{})
	if declined := (*cli.ExitError)(nil); errors.As(err, &declined) && declined.Declined {
		return &cli.ExitError{
			Code: declined.Code, Message: "the restored modules of " + node + " are not pushed yet",
			Hints: []string{"run mesh push " + node + ", with -y if there is no terminal"},
		}
	}
	return err
}

func drainCommand(a *cli.App) *cobra.Command {
	var in api.NodeDrainIn
	var cancel bool
	command := &cobra.Command{
		Use:   "drain NODE [--reason TEXT]",
		Short: "Cordon a node (block new assignments) and remove its modules, to prepare for maintenance",
		Long: "Cordon a node and remove its modules for maintenance. The plan is shown first. Modules scheduled\n" +
			"by 'mesh place' move to other nodes if they fit. A module manually assigned to only this node\n" +
			"stops until 'mesh node uncordon' restores it. Data stays on the machine, and the mesh retains\n" +
			"user-supplied secrets.\n\n" +
			"A module stays on the node if the mesh or another node depends on it. Stateful modules scheduled\n" +
			"by 'mesh place' also stay, unless you pass --relocate-stateful. The ingress stays to forward\n" +
			"requests, and so does the host module. If any other module stays, the exit code is 4.\n\n" +
			"The controller finishes the drain even if this command ends. Repeat the command to follow it.\n\n" + cli.ExitHelp,
		Example: "  mesh node drain n2 --reason \"kernel upgrade\"",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if cancel {
					return operations.CancelUnfinished(ctx, a, client, api.KindDrain, api.OperationListIn{Node: in.Node})
				}
				return drainNode(ctx, a, client, in)
			})
		},
	}
	command.Flags().StringVar(&in.Reason, "reason", "", "why the node is drained; shown to other operators")
	command.Flags().BoolVar(&cancel, "cancel", false, "stop the drain that is in progress; the node stays cordoned")
	cmdline.AddRelocateFlag(command, &in.RelocateStateful)
	return command
}

func drainNode(ctx context.Context, a *cli.App, client *apiclient.Client, in api.NodeDrainIn) error {
	plan, err := api.NodeDrainPreview.Do(ctx, client, in)
	if err != nil {
		return err
	}
	before, err := api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: plan.Involved()})
	if err != nil {
		return err
	}
	if before, err = pushes.ExcludeUnpushableNodes(a, before, false); err != nil {
		return err
	}
	// The destinations get only the moved replicas.
	before.Nodes = slices.DeleteFunc(before.Nodes, func(n api.NodePlan) bool { return n.Node != in.Node })
	err = a.ConfirmPlan(ctx, func() {
		printDrainPlan(a, plan)
		if slices.ContainsFunc(before.Nodes, func(n api.NodePlan) bool { return n.Behind }) {
			fmt.Fprintln(a.Stdout, "\nthe push also includes these pending changes:")
			planview.PrintPlan(a, before)
		}
	}, "drain "+in.Node+"?")
	if err != nil {
		return err
	}
	in.Modules = plan.Off()
	op, err := operations.StartOperation(ctx, client, api.OperationDrain, in)
	if err != nil {
		return err
	}
	op, err = operations.WatchOperation(ctx, a, client, op, &operations.OperationWatcher{Resume: "repeat the command to follow it, or run mesh node drain " + in.Node + " --cancel"})
	if op.Push != nil {
		pushed := api.PushOut{Nodes: []api.NodePush{*op.Push}}
		if err := a.PrintResult(pushed, func() { pushes.PrintPushResults(a, pushed, api.PlanOut{}) }); err != nil {
			return err
		}
		if errors.Is(err, context.DeadlineExceeded) {
			return &cli.ExitError{Code: cli.ExitPartly, Message: "timed out waiting for " + in.Node + "; an unreachable host applies the push when it reconnects"}
		}
	}
	return cmp.Or(err, operations.OperationError(op))
}

// printDrainPlan prints what the drain does to each module, and warns about modules that will run nowhere.
func printDrainPlan(a *cli.App, plan api.DrainPlan) {
	rows := make([][]string, 0, len(plan.Modules))
	for _, m := range plan.Modules {
		action, notes := m.Describe()
		rows = append(rows, []string{m.Module, action, strings.Join(notes, "\n")})
	}
	cli.PrintTable(a.Stdout, "nothing is assigned to "+plan.Node, []string{"MODULE", "ACTION", "NOTE"}, rows)
}
