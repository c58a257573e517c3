package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/firewall/netfilter"
)

func (o *options) firewallCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "firewall",
		Short: "Restore the rules that close this node's internal ports",
		Long: "Restore the rules that close this node's internal ports. With systemd, the host installs a unit for this.\n" +
			"Otherwise run it at every boot, before the container engine starts.",
		Example: "  mesh-host firewall",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			guard, err := netfilter.RestoreGuard(o.layout().State)
			if err == nil {
				fmt.Fprintf(cmd.OutOrStdout(), "internal ports closed: %d\n", len(guard.Servers))
			}
			return err
		},
	}
}
