package modules

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func moduleSuspendCommand(a *cli.App, suspended bool) *cobra.Command {
	command := &cobra.Command{
		Use:     "suspend MODULE",
		Short:   "Exclude a module from 'mesh build --behind'; it can still be built by name",
		Example: "  mesh module suspend shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.ModuleSuspend.Do(ctx, client, api.ModuleSuspendIn{Module: args[0], Suspended: suspended}); err != nil {
					return err
				}
				if suspended {
					return a.PrintDone("%s is suspended: mesh build --behind skips it", args[0])
				}
				return a.PrintDone("%s is resumed: mesh build --behind includes it again", args[0])
			})
		},
	}
	if !suspended {
		command.Use, command.Short = "resume MODULE", "Include a suspended module in 'mesh build --behind' again"
		command.Example = "  mesh module resume shop"
	}
	return command
}
