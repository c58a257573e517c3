package services

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
)

func builderCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "builder", Short: "Manage builders"}
	in := api.NodeRef{}
	issue := &cobra.Command{
		Use:     "issue --node NODE",
		Short:   "Create the broker account that a node's builder uses to receive build jobs",
		Example: "  mesh builder issue --node n2",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.BuilderIssue, in, func(out api.BuilderIssueOut) {
				fmt.Fprintf(a.Stdout, "created account %s and sealed its credential to %s\n", out.Account, out.Node)
			})
		},
	}
	cmdline.AddRequiredNodeFlag(issue, &in.Node)
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List builders and whether each is connected to the broker",
		Example: "  mesh builder ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.BuilderList, api.None{}, func(out api.BuilderListOut) { views.PrintBuilders(a, out.Builders) })
		},
	}
	command.AddCommand(issue, list)
	return command
}
