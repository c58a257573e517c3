package loop

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func repoStateCommand(a *cli.App) *cobra.Command {
	var off bool
	command := &cobra.Command{
		Use:   "state URL [--off]",
		Short: "Use a repository's mesh.json as the mesh's desired configuration",
		Long: "Use the mesh.json at the root of a repository as the mesh's desired configuration. Anyone with\n" +
			"write access to the repository can then propose changes: 'mesh behind' reports the differences,\n" +
			"and 'mesh apply --behind' applies them. Only one repository can be selected at a time.",
		Example: "  mesh repo state https://git.example.org/infra.git",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.RepositoryState.Do(ctx, client, api.RepositoryStateIn{URL: args[0], Decides: !off}); err != nil {
					return err
				}
				if off {
					return a.PrintDone("the mesh.json of %s is no longer used; the configuration is unchanged", args[0])
				}
				return a.PrintDone("the mesh.json of %s is now the desired state; mesh behind shows the differences", args[0])
			})
		},
	}
	command.Flags().BoolVar(&off, "off", false, "stop using this repository's mesh.json as the desired state; keep the current configuration")
	return command
}
