package modules

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func moduleAcceptCommand(a *cli.App) *cobra.Command {
	var in api.ModuleAcceptIn
	command := &cobra.Command{
		Use:   "accept MODULE [--share PROVISION=MODULE]",
		Short: "Allow a module to be deployed after a rename or a change of repository",
		Long: "Allow a module to be deployed after a rename or a change of repository. No data is copied or deleted.\n\n" +
			"A renamed module starts without the volumes and secrets of its old name, and with an empty database\n" +
			"unless you pass --share. A module from another repository gets all data and secrets of its name.",
		Example: "  mesh module accept journal --share postgresql=notes",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			return a.ApplyChangeIfConfirmed(cmd, "", func(ctx context.Context, client *apiclient.Client) error {
				_, err := api.ModuleAccept.Do(ctx, client, in)
				return err
			}, "accepted %s; release it with: %s", in.Module, hint.ReleaseBuild(in.Module))
		},
	}
	cmdline.AddShareFlag(command, &in.Shares)
	return command
}
