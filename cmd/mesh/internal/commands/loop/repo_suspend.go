package loop

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func repoSuspendCommand(a *cli.App, suspended bool) *cobra.Command {
	command := &cobra.Command{
		Use:     "suspend URL",
		Short:   "Stop polling a repository for new commits until it is resumed; its modules are not changed",
		Example: "  mesh repo suspend https://git.example.org/shop.git",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.RepositorySuspend.Do(ctx, client, api.RepositorySuspendIn{URL: args[0], Suspended: suspended}); err != nil {
					return err
				}
				if suspended {
					return a.PrintDone("%s is suspended: it is not polled, and mesh build --behind skips its modules", args[0])
				}
				return a.PrintDone("resumed polling %s", args[0])
			})
		},
	}
	if !suspended {
		command.Use, command.Short = "resume URL", "Resume polling a suspended repository"
		command.Example = "  mesh repo resume https://git.example.org/shop.git"
	}
	return command
}
