package data

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func backupAdoptCommand(a *cli.App) *cobra.Command {
	var in api.AdoptIn
	command := &cobra.Command{
		Use:   "adopt MODULE [--older]",
		Short: "Set which copy of its data a module keeps after a recovery of the mesh",
		Long: "Choose which copy of its data a module keeps after a recovery of the mesh. If the data has moved since the\n" +
			"mesh's backup, the nodes that have or use either copy are not pushed until you have chosen. By default\n" +
			"the module keeps the copy that it is running with. No data is copied or deleted.\n\n" +
			"The command also accepts the data that a lost machine, or a failed restore or removal, has left, so that\n" +
			"the module can start. A lost database or volume is then empty.",
		Example: "  mesh backup adopt shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error { return adoptData(ctx, a, client, in) })
		},
	}
	command.Flags().BoolVar(&in.Older, "older", false, "return to the copy that the mesh's backup names, without the writes since the move")
	return command
}

func adoptData(ctx context.Context, a *cli.App, client *apiclient.Client, in api.AdoptIn) error {
	rehearsal := in
	rehearsal.DryRun = true
	choice, err := api.BackupAdopt.Do(ctx, client, rehearsal)
	if err != nil {
		return err
	}
	printPlan := func() {
		fmt.Fprintf(a.Stdout, "%s:\n  keep  %s\n", in.Module, choice.Kept)
		if choice.Left != "" {
			fmt.Fprintf(a.Stdout, "  leave %s\n", choice.Left)
		}
		if in.Older {
			fmt.Fprintf(a.Stdout, "  warning: %s will lack everything that was written since %s\n", in.Module, choice.Diverge.UTC().Format(time.RFC3339))
		}
	}
	if err := a.ConfirmPlan(ctx, printPlan, "use that copy?"); err != nil {
		return err
	}
	return cli.PrintCall(ctx, a, client, api.BackupAdopt, in, func(out api.AdoptOut) {
		fmt.Fprintf(a.Stdout, "%s will use %s; apply that with: mesh push --behind\n", in.Module, out.Kept)
	})
}
