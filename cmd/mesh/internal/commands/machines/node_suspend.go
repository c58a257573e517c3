package machines

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func nodeSuspendOrResumeCommand(a *cli.App, suspended bool) *cobra.Command {
	in := api.NodeSuspendIn{Suspended: suspended}
	command := &cobra.Command{
		Use:     "suspend NODE [--reason TEXT]",
		Short:   "Suspend pushes to a node; its modules keep running",
		Example: "  mesh node suspend n2 --reason \"investigating an incident\"",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.NodeSuspend.Do(ctx, client, in); err != nil {
					return err
				}
				if suspended {
					return a.PrintDone("%s is suspended: pushes skip it, and its modules keep running", in.Node)
				}
				return a.PrintDone("resumed pushes to %s; mesh plan %s shows its pending changes", in.Node, in.Node)
			})
		},
	}
	if suspended {
		command.Flags().StringVar(&in.Reason, "reason", "", "why the node is suspended; shown to other operators")
	} else {
		command.Use, command.Short = "resume NODE", "Resume pushes to a suspended node"
		command.Example = "  mesh node resume n2"
	}
	return command
}
