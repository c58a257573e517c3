package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/network/firewall/netfilter"
	"github.com/mesh-control/mesh/reconcile/host"
)

func (o *options) firewallCommand() *cobra.Command {
	var open bool
	cmd := &cobra.Command{
		Use:   "firewall",
		Short: "Restore the rules that close this node's internal ports",
		Long: "Restore the rules that close this node's internal ports. With systemd, the host installs a unit for this.\n" +
			"Otherwise run it at every boot, before the container engine starts. It also isolates a rehearsal.",
		Example: "  mesh-host firewall\n  mesh-host firewall --root /srv/mesh/node --open",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := os.Stat(o.layout().State); err != nil {
				return fmt.Errorf("find the host's state; on the first node, pass --root DIR/node: %w", err)
			}
			if open {
				err := host.OpenInternalPorts(cmd.Context(), o.layout())
				if err == nil {
					fmt.Fprintln(cmd.OutOrStdout(), "only your own firewall applies to the internal ports, until a controller sends its rules again")
				}
				return err
			}
			if err := netfilter.Isolation(o.layout().State).Enforce(); err != nil {
				return err
			}
			guard, err := netfilter.RestoreGuard(cmd.Context(), o.layout().State)
			if err == nil {
				fmt.Fprintf(cmd.OutOrStdout(), "internal ports closed by the rules in %s: %d\n", o.layout().State, len(guard.Servers))
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&open, "open", false, "remove the rules instead, until a controller sends them again")
	return cmd
}
