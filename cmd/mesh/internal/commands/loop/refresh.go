package loop

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func repoRefreshCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "refresh [URL…]",
		Short: "Poll the given repositories, or all watched repositories, for new commits now",
		Long: "Poll the given repositories, or all watched repositories, for new commits now.\n\n" +
			"The command waits 10 seconds for the poll, then warns and exits with 0.",
		Example: "  mesh repo refresh\n  mesh repo refresh https://git.example.org/shop.git",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				before, err := launch.SelectRepositories(ctx, client, args)
				if err != nil {
					return err
				}
				refreshed, err := a.Launcher(client).RefreshRepositories(ctx, before)
				if err != nil {
					return err
				}
				return a.PrintResult(api.RepositoryListOut{Repositories: refreshed}, func() { views.PrintRepositories(a, refreshed) })
			})
		},
	}
}
