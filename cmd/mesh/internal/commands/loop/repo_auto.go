package loop

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// autoEffects describes what each policy does with new commits.
var autoEffects = map[string]string{
	api.AutoOff:    "neither built nor deployed automatically",
	api.AutoBuild:  "built automatically",
	api.AutoDeploy: "built and deployed automatically",
}

func repoAutoCommand(a *cli.App) *cobra.Command {
	var in api.RepositoryAutoIn
	command := &cobra.Command{
		Use:   "auto URL build|deploy|off [--env NAME]",
		Short: "Build or deploy a repository's new commits automatically, starting with the current one",
		Example: "  mesh repo auto https://git.example.org/shop.git build\n" +
			"  mesh repo auto https://git.example.org/shop.git deploy --env previews",
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.URL, in.Mode = args[0], args[1]
			if autoEffects[in.Mode] == "" {
				return cli.UsageError("unknown policy %q: use build, deploy or off", in.Mode)
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.RepositoryAuto.Do(ctx, client, in); err != nil {
					return err
				}
				return a.PrintDone("%s", describeAutoPolicy(in))
			})
		},
	}
	command.Flags().StringVar(&in.Environment, "env", "",
		"set the policy of this environment, or of 'previews'; by default they follow the repository's")
	return command
}

func describeAutoPolicy(in api.RepositoryAutoIn) string {
	text := "new commits of " + cmp.Or(in.Environment, in.URL) + " are " + autoEffects[in.Mode]
	switch {
	case in.Mode != api.AutoDeploy:
		return text
	case in.Environment == "previews":
		return text + ", each branch to its own preview"
	}
	return text + ", after a module's first mesh deploy"
}
