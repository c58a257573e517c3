package loop

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/catalogue/notice"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// RepoHookOutput is the JSON output of `mesh repo hook`, the only place where the webhook secret is shown.
type RepoHookOutput struct {
	api.RepositoryHookOut
	Secret string `json:"secret,omitempty"` // empty if the user supplied the secret
}

func repoHookCommand(a *cli.App) *cobra.Command {
	var rotate, remove bool
	var file string
	command := &cobra.Command{
		Use:   "hook URL [--rotate] [--secret-file FILE] [--remove]",
		Short: "Create an incoming webhook for a repository and print its URL and secret",
		Long: "Create an incoming webhook, so that Mesh detects a git push immediately instead of at the next\n" +
			"poll. The webhook's secret is stored encrypted and shown only once. To configure your git server,\n" +
			"see docs/guides/repositories.md#detect-commits-with-webhooks.\n\n" +
			"A secret of your own has 16 to 256 printable characters. For an organization's webhook, give all its\n" +
			"repositories the same one. After --rotate, the old secret is rejected within a second.",
		Example: "  mesh repo hook https://git.example.org/shop.git",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if remove {
				if rotate || file != "" {
					return cli.UsageError("--remove cannot be combined with other flags")
				}
				return removeIncomingWebhook(a, cmd, args[0])
			}
			return createIncomingWebhook(a, cmd, args[0], file, rotate)
		},
	}
	flags := command.Flags()
	flags.BoolVar(&rotate, "rotate", false, "replace the secret of the existing webhook; the old secret stops working")
	flags.StringVar(&file, "secret-file", "", "read the webhook secret from this file instead of generating it; use - for standard input")
	flags.BoolVar(&remove, "remove", false, "remove the repository's webhook")
	return command
}

func createIncomingWebhook(a *cli.App, cmd *cobra.Command, url, file string, rotate bool) error {
	output := RepoHookOutput{Secret: notice.NewSecret()}
	in := api.RepositoryHookIn{URL: url, Secret: output.Secret, Rotate: rotate}
	if file != "" {
		given, err := a.ReadSecretLine(cmd.Context(), file)
		if err != nil {
			return err
		}
		in.Secret, output.Secret = given, ""
	}
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		var err error
		if output.RepositoryHookOut, err = api.RepositoryHook.Do(ctx, client, in); err != nil {
			return err
		}
		if len(output.Addresses) == 0 {
			fmt.Fprintln(a.Stderr, "hint: no catalogue accepts webhooks yet; run mesh route expose hooks HOST, or set the catalogue module's hooks setting")
		}
		return a.PrintResult(output, func() {
			for _, address := range output.Addresses {
				if strings.HasPrefix(address, "/") {
					fmt.Fprintf(a.Stdout, "path     %s of the catalogue's --listen-hooks address\n", address)
					continue
				}
				fmt.Fprintf(a.Stdout, "address  %s\n", address)
			}
			if output.Secret != "" {
				fmt.Fprintf(a.Stdout, "secret   %s\n", output.Secret)
				fmt.Fprintln(a.Stderr, "the secret is shown only once; see docs/guides/repositories.md#detect-commits-with-webhooks to configure your git server")
			}
		})
	})
}

func removeIncomingWebhook(a *cli.App, cmd *cobra.Command, url string) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if err := a.Confirm(ctx, "remove the webhook of "+url+"?"); err != nil {
			return err
		}
		if _, err := api.RepositoryHookRemove.Do(ctx, client, api.RepositoryRef{URL: url}); err != nil {
			return err
		}
		return a.PrintDone("removed the webhook of %s", url)
	})
}
