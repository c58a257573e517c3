package fleet

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

func batchCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "batch", Short: "Manage multi-node operations that need another operator's approval"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List batches (multi-node operations that need approval), newest first",
		Example: "  mesh batch ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.BatchList, api.None{}, func(out api.BatchListOut) {
				rows := [][]string{}
				for _, b := range out.Batches {
					rows = append(rows, []string{
						b.ID, b.State, fmt.Sprintf("%d of %d", len(b.Approvals), b.Required), b.By, describeBatchScope(b.Scope), b.Reason,
					})
				}
				cli.PrintTable(a.Stdout, "no batches", []string{"BATCH", "STATE", "APPROVED", "BY", "OPERATION", "REASON"}, rows)
			})
		},
	}
	subcommand := func(verb, short string, call api.Call[api.BatchRef, api.Batch]) *cobra.Command {
		return &cobra.Command{
			Use:     verb + " BATCH",
			Short:   short,
			Example: "  mesh batch " + verb + " k3v9x2ab",
			Args:    cobra.ExactArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error {
				return cli.CallAndPrint(a, cmd, call, api.BatchRef{ID: args[0]}, func(b api.Batch) {
					fmt.Fprintf(a.Stdout, "batch %s is %s, approved by %d of %d\n", b.ID, b.State, len(b.Approvals), b.Required)
				})
			},
		}
	}
	root.AddCommand(list,
		subcommand("approve", "Approve a batch that another operator requested", api.BatchApprove),
		subcommand("cancel", "Cancel a batch that is waiting for approval", api.BatchCancel))
	return root
}

// describeBatchScope lists a batch's distinct operations in alphabetical order, then its nodes.
func describeBatchScope(scope []api.BatchLeaf) string {
	var kinds, nodes []string
	for _, leaf := range scope {
		kinds, nodes = append(kinds, leaf.Kind), append(nodes, leaf.Subject)
	}
	slices.Sort(kinds)
	return strings.Join(slices.Compact(kinds), " ") + " on " + strings.Join(nodes, ",")
}
