package services

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func registryTrustCommand(a *cli.App) *cobra.Command {
	var file string
	command := &cobra.Command{
		Use:   "trust PREFIX --key FILE",
		Short: "Add a cosign key that must have signed the external images under a prefix",
		Long: `Require a cosign signature on the external images under a prefix, in every later build.

PREFIX is HOST[/PATH]. Repeat the command to accept further keys. If several prefixes cover an image,
only the longest applies. The permission is mesh:registries:trust.`,
		Example: "  mesh registry trust ghcr.io/acme --key cosign.pub",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if file == "" {
				return cli.UsageError("--key is missing")
			}
			key, err := a.ReadSecretValue(cmd.Context(), file)
			if err != nil {
				return err
			}
			if bytes.Contains(key, []byte("PRIVATE KEY")) {
				return cli.UsageError("%s is a private key, and was not sent; pass the public one, such as cosign.pub", file)
			}
			return cli.CallAndPrint(a, cmd, api.RegistryTrust, api.RegistryTrustIn{Prefix: args[0], Key: string(key)}, func(rule api.RegistryTrustOut) { printTrustRule(a, rule) })
		},
	}
	command.Flags().StringVar(&file, "key", "", "file with the signer's public key (required)")
	return command
}

func printTrustRule(a *cli.App, rule api.RegistryTrustOut) {
	if rule.Keys == 0 {
		fmt.Fprintf(a.Stdout, "removed the trust rule for %s\n", rule.Prefix)
		return
	}
	fmt.Fprintf(a.Stdout, "images under %s must be signed; the rule has %s\n", rule.Prefix, cli.Pluralize(rule.Keys, "key"))
	if len(rule.Modules) > 0 {
		fmt.Fprintf(a.Stdout, "existing builds stay deployable; to check their images, run: mesh build %s\n", strings.Join(rule.Modules, " "))
	}
}

func registryUntrustCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "untrust PREFIX [FINGERPRINT]",
		Short:   "Remove one key of a trust rule, or the whole rule",
		Example: "  mesh registry untrust ghcr.io/acme",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := api.RegistryUntrustIn{Prefix: args[0], Fingerprint: strings.Join(args[1:], "")}
			if len(args) == 2 && in.Fingerprint == "" {
				return cli.UsageError("the fingerprint is empty")
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if in.Fingerprint == "" {
					if err := a.Confirm(ctx, "remove the rule, so that unsigned images under "+in.Prefix+" can pass?"); err != nil {
						return err
					}
				}
				rule, err := api.RegistryUntrust.Do(ctx, client, in)
				if err != nil {
					return err
				}
				return a.PrintResult(rule, func() { printTrustRule(a, rule) })
			})
		},
	}
}

func registrySignersCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "signers",
		Short:   "List the trust rules' prefixes and keys",
		Example: "  mesh registry signers",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.RegistrySigners, api.None{}, func(out api.RegistrySignersOut) {
				var rows [][]string
				for _, signer := range out.Signers {
					rows = append(rows, []string{signer.Prefix, signer.Fingerprint})
				}
				cli.PrintTable(a.Stdout, "no trust rules", []string{"PREFIX", "FINGERPRINT"}, rows)
			})
		},
	}
}
