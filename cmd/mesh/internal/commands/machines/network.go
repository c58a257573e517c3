package machines

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func networkCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "network", Short: "Manage the internal ports and the private network"}
	root.AddCommand(&cobra.Command{
		Use:     "show",
		Short:   "Print the address range of the private network",
		Example: "  mesh network show",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.NetworkShow.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				return a.PrintResult(out, func() { fmt.Fprintln(a.Stdout, out.Range) })
			})
		},
	}, &cobra.Command{
		Use:   "set-range NETWORK",
		Short: "Change the address range of the private network",
		Long: "Change the address range of the private network. NETWORK is a private IPv4 network, /16 or larger.\n" +
			"Each node gets its new address with its next push, which recreates containers that listen on it.",
		Example: "  mesh network set-range 10.200.0.0/16\n  mesh push --behind",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.NetworkSet.Do(ctx, client, api.Network{Range: args[0]})
				if err != nil {
					return err
				}
				return a.PrintResult(out, func() {
					fmt.Fprintf(a.Stdout, "the private range is %s; apply it with mesh push --behind\n", out.Range)
				})
			})
		},
	})
	root.AddCommand(networkAccessCommands(a)...)
	return root
}
