package loop

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func repoSecretCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "secret", Short: "Manage the secrets that a repository's builds can use"}
	var environment string
	remove := &cobra.Command{
		Use:     "rm URL NAME",
		Short:   "Revoke a secret, so that the repository's builds can no longer use it",
		Example: "  mesh repo secret rm https://git.example.org/shop.git npmrc",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				in := api.BuildSecretRef{URL: args[0], Name: args[1], Environment: environment}
				if _, err := api.BuildSecretRemove.Do(ctx, client, in); err != nil {
					return err
				}
				return a.PrintDone("removed build secret %s of %s", args[1], cmp.Or(environment, args[0]))
			})
		},
	}
	remove.Flags().StringVar(&environment, "env", "", "revoke the secret of this environment, or of 'previews'")
	list := &cobra.Command{
		Use:     "ls URL",
		Short:   "List a repository's build secrets, without their values",
		Example: "  mesh repo secret ls https://git.example.org/shop.git",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.BuildSecretList, api.RepositoryRef{URL: args[0]}, func(out api.BuildSecretsOut) {
				var rows [][]string
				for _, secret := range out.Secrets {
					rows = append(rows, []string{secret.Name, cli.TimeAgo(secret.Set), secret.SetBy, cli.OrDash(secret.Environment)})
				}
				cli.PrintTable(a.Stdout, "no build secrets", []string{"SECRET", "SET", "BY", "ENVIRONMENT"}, rows)
			})
		},
	}
	command.AddCommand(repoSecretSetCommand(a), remove, list)
	return command
}

func repoSecretSetCommand(a *cli.App) *cobra.Command {
	var file, environment string
	command := &cobra.Command{
		Use:   "set URL NAME [--file FILE]",
		Short: "Grant a repository's builds access to a secret, whose value is read from standard input or a file",
		Long: "Grant a repository's builds access to a secret, whose value is read from standard input or a file.\n\n" +
			"The value is stored byte for byte. The limit is 64 KiB each and 128 KiB per repository. Any ref that\n" +
			"an operator builds can read it; other repositories and environments cannot. A change applies to\n" +
			"builds queued afterwards, makes no module behind and invalidates no cached step; use 'mesh build\n" +
			"--no-cache MODULE'.\n\n" +
			"The controller encrypts it under a key outside the database, and seals it to the builders with each\n" +
			"job. Unlike a git credential, the controller can read it, but no command or audit record shows it.\n" +
			"Backups include it, and 'mesh repo rm' deletes it. The permission is mesh:repositories:secret.",
		Example: "  mesh repo secret set https://git.example.org/shop.git npmrc --file ~/.npmrc",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			value, err := a.ReadSecretValue(cmd.Context(), file)
			if err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				in := api.BuildSecretIn{URL: args[0], Name: args[1], Value: value, Environment: environment}
				if _, err := api.BuildSecretSet.Do(ctx, client, in); err != nil {
					return err
				}
				return a.PrintDone("builds of %s can use secret %s", cmp.Or(environment, args[0]), args[1])
			})
		},
	}
	command.Flags().StringVar(&environment, "env", "", "grant the secret to this environment, or to 'previews', instead of production")
	command.Flags().StringVar(&file, "file", "", "read the secret's value from this file instead of standard input")
	return command
}
