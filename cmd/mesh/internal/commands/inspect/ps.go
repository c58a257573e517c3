package inspect

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
)

func psCommand(a *cli.App) *cobra.Command {
	var in api.ResourceListIn
	cmd := &cobra.Command{
		Use:     "ps [MODULE] [--node NODE] [--all]",
		Short:   "List containers and services, as their nodes last reported them",
		Example: "  mesh ps\n  mesh ps shop --node n1",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				in.Module = args[0]
			}
			return cli.CallAndPrint(a, cmd, api.ResourceList, in, func(out api.ResourceListOut) {
				if out.Stopped {
					fmt.Fprintf(a.Stdout, "%s is stopped; mesh start %[1]s starts it\n", in.Module)
				}
				if !out.Stopped || len(out.Resources) > 0 {
					views.PrintResources(a, out.Resources, out.Commits)
				}
			})
		},
	}
	cmdline.AddSingleNodeFlag(cmd, &in.Node, "list only the resources on this node")
	cmd.Flags().BoolVarP(&in.All, "all", "a", false, "include the other types of resource, such as files and directories")
	return cmd
}
