package modules

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func moduleGrantCommands(a *cli.App) []*cobra.Command {
	grant := &cobra.Command{
		Use:   "grant MODULE GRANT...",
		Short: "Allow a Compose module access to its nodes or to another module's network",
		Long: "Allow a module whose source is a Compose file to use path:/PATH, read:/PATH, device:/PATH, capability:NAME,\n" +
			"security-option:OPTION, network:NAME, sysctls, host-network or privileged. Until then it is held back.\n\n" +
			"Most grants give root on the node to everyone who can change the module's source or images. That\n" +
			"includes read: for the engine's socket. A grant lasts until it is revoked or the module is removed.",
		Example: "  mesh module grant portainer path:/var/run/docker.sock",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ApplyChangeIfConfirmed(cmd, "", func(ctx context.Context, client *apiclient.Client) error {
				return launch.ChangeGrants(ctx, client, api.ModuleGrantIn{Module: args[0], Grant: args[1:]})
			}, "granted %s to %s; release it with: %s", strings.Join(args[1:], ", "), args[0], hint.ReleaseBuild(args[0]))
		},
	}
	revoke := &cobra.Command{
		Use:     "revoke MODULE GRANT...",
		Short:   "Revoke grants of a Compose module",
		Example: "  mesh module revoke portainer path:/var/run/docker.sock",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ApplyChangeIfConfirmed(cmd, "", func(ctx context.Context, client *apiclient.Client) error {
				return launch.ChangeGrants(ctx, client, api.ModuleGrantIn{Module: args[0], Revoke: args[1:]})
			}, "revoked %s from %s; running containers keep their access until you deploy a version without it, or unassign the module",
				strings.Join(args[1:], ", "), args[0])
		},
	}
	list := &cobra.Command{
		Use:     "grants MODULE",
		Short:   "List the grants that a Compose module has and lacks",
		Example: "  mesh module grants portainer",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.ModuleGrantList, api.ModuleGrantListIn{Module: args[0]}, func(grants api.ModuleGrants) {
				var rows [][]string
				for _, name := range grants.Granted {
					rows = append(rows, []string{name, "granted"})
				}
				for _, name := range grants.Missing {
					rows = append(rows, []string{name, "missing"})
				}
				cli.PrintTable(a.Stdout, args[0]+" has no grants", []string{"GRANT", "STATE"}, rows)
			})
		},
	}
	return []*cobra.Command{grant, revoke, list}
}
