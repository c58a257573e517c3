package machines

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func nodeClearGPUCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "clear-gpu NODE ADDRESS",
		Short:   "Allow bookings of an NVIDIA card that was withdrawn after a fatal error",
		Example: "  mesh node clear-gpu n2 0000:3b:00.0",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ApplyChangeIfConfirmed(cmd, "", func(ctx context.Context, client *apiclient.Client) error {
				_, err := api.GPUClearFault.Do(ctx, client, api.MIGCardRef{Node: args[0], GPU: args[1]})
				return err
			}, "card %s can be booked after the next report of %s", args[1], args[0])
		},
	}
}
