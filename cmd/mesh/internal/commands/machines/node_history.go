package machines

import (
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
)

func historyCommand(a *cli.App) *cobra.Command {
	var in api.NodeHistoryIn
	command := &cobra.Command{
		Use:     "history NODE",
		Short:   "List the pushes to a node with their author, changes and result",
		Example: "  mesh node history n1 --limit 5",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if in.Node = args[0]; in.Limit < 1 {
				return cli.UsageError("--limit %d: must be at least 1", in.Limit)
			}
			return cli.CallAndPrint(a, cmd, api.NodeHistory, in, func(out api.NodeHistoryOut) { views.PrintHistory(a, out.Generations) })
		},
	}
	command.Flags().IntVar(&in.Limit, "limit", 20, "number of recent pushes to list")
	return command
}
