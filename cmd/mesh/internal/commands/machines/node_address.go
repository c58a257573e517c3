package machines

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func nodeSetAddressCommand(a *cli.App) *cobra.Command {
	var public string
	var remote bool
	command := &cobra.Command{
		Use:   "set-address NODE [--public ADDRESS] [--remote]",
		Short: "Set the public address of a node behind NAT",
		Long: "Set the public address of a node behind 1:1 NAT. Servers keep listening on the node's local address.\n" +
			"Operators and remote nodes connect to the public one, and a remote node is also reached at its own.",
		Example: "  mesh node set-address n1 --public 203.0.113.5\n  mesh push --behind",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := api.NodeAddressIn{Node: args[0]}
			if cmd.Flags().Changed("public") {
				in.Public = &public
			}
			if cmd.Flags().Changed("remote") {
				in.Remote = &remote
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.NetworkAddress.Do(ctx, client, in)
				if err != nil {
					return err
				}
				_, _ = api.SystemVersion.Do(ctx, client, api.None{}) // its response adds the address to the context file, as any later one would
				return a.PrintResult(out, func() {
					fmt.Fprintf(a.Stdout, "%s is at %s; apply it with mesh push --behind\n", out.Node, views.DescribeAddress(out.Address, out.Public, out.Remote))
				})
			})
		},
	}
	command.Flags().StringVar(&public, "public", "", "IPv4 address or host name that leads to the node; empty removes it")
	command.Flags().BoolVar(&remote, "remote", false, "mark the node as outside the control plane's network; --remote=false undoes that")
	command.MarkFlagsOneRequired("public", "remote")
	return command
}
