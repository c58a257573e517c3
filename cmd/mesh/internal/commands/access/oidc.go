package access

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func oidcCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "oidc", Short: "Manage dashboard sign-in through an OpenID Connect provider"}
	remove := &cobra.Command{
		Use:     "rm",
		Short:   "Remove the OIDC provider and sign out its users; the group mappings remain",
		Example: "  mesh oidc rm",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.ApplyChangeIfConfirmed(cmd, "remove the OIDC provider and sign out its users?", func(ctx context.Context, client *apiclient.Client) error {
				_, err := api.OIDCRemove.Do(ctx, client, api.None{})
				return err
			}, "removed the OIDC provider")
		},
	}
	root.AddCommand(oidcSetCommand(a), oidcShowCommand(a), remove,
		groupMappingCommand(a, api.GroupGrant, "Grant a role to the members of one of the provider's groups", "members of %s are %s"),
		groupMappingCommand(a, api.GroupRevoke, "Revoke a role from the members of one of the provider's groups", "members of %s are no longer %s"))
	return root
}

func oidcSetCommand(a *cli.App) *cobra.Command {
	var in api.OIDCSetIn
	var secretFile, caFile string
	var public bool
	command := &cobra.Command{
		Use:   "set ISSUER --client-id ID [--client-secret-file FILE | --public]",
		Short: "Configure the OIDC provider, replacing the current one and signing out its users",
		Long: `Configure the OIDC provider, replacing the current one and signing out its users. Only an
administrator can do so. The client secret is read from the terminal, standard input or a file, is
stored encrypted, and cannot be shown again.

Nobody can sign in until you map a group to a role with 'mesh oidc grant'.`,
		Example: "  mesh oidc set https://id.example.com/realms/main --client-id mesh < secret.txt",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Issuer = args[0]
			if in.ClientID == "" {
				return cli.UsageError("--client-id is missing")
			}
			if public && secretFile != "" {
				return cli.UsageError("specify either --client-secret-file or --public")
			}
			if caFile != "" {
				ca, err := cli.ReadWithTimeout(cmd.Context(), a, caFile, func() ([]byte, error) { return input.ReadFile(caFile, 256<<10) })
				if err != nil {
					return cli.UsageError("--ca-file: %v", err)
				}
				in.CA = string(ca)
			}
			if !public {
				secret, err := a.ReadPassword(cmd.Context(), secretFile)
				if err != nil {
					return err
				}
				in.ClientSecret = strings.TrimRight(string(secret), "\r\n")
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return cli.PrintCall(ctx, a, client, api.OIDCSet, in, func(settings api.SignInSettings) {
					printProvider(a, settings, client)
					fmt.Fprintln(a.Stderr, "hint: register the redirect URI with the provider, and map a group with mesh oidc grant GROUP ROLE")
				})
			})
		},
	}
	flags := command.Flags()
	flags.StringVar(&in.ClientID, "client-id", "", "ID of the client that is registered with the provider (required)")
	flags.StringVar(&secretFile, "client-secret-file", "", "read the client secret from this file")
	flags.BoolVar(&public, "public", false, "use a public client, which has no secret")
	flags.StringVar(&caFile, "ca-file", "", "PEM certificates to trust for the provider, in addition to the public CAs")
	flags.StringVar(&in.GroupsClaim, "groups-claim", "groups",
		"comma-separated claims that list a user's groups; dots select nested fields. For Google, email,hd")
	flags.StringSliceVar(&in.Scopes, "scopes", nil, "comma-separated scopes to request (default: openid, profile, email, and groups if the provider lists it)")
	return command
}

func printProvider(a *cli.App, settings api.SignInSettings, client *apiclient.Client) {
	p := settings.OIDC
	if p == nil {
		fmt.Fprintln(a.Stdout, "no OIDC provider is configured; see mesh oidc set --help")
		return
	}
	redirect := cli.NoDashboardURL
	if settings.PublicURL != "" || !client.ViaIngress() {
		redirect = cmp.Or(settings.PublicURL, client.URL()) + api.OIDCCallbackPath
	}
	trusted := "public CAs"
	if p.CA != "" {
		trusted += " and " + cli.Pluralize(strings.Count(p.CA, "-----BEGIN CERTIFICATE"), "added certificate")
	}
	fmt.Fprintf(a.Stdout, "issuer        %s\nclient ID     %s\nredirect URI  %s\nscopes        %s\ngroups claim  %s\ntrusts        %s\n",
		p.Issuer, p.ClientID, redirect, strings.Join(p.Scopes, " "), p.GroupsClaim, trusted)
}

// oidcSummary is the JSON output of mesh oidc show.
type oidcSummary struct {
	api.SignInSettings
	api.GroupListOut
}

func oidcShowCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "show",
		Short:   "Show the OIDC provider and the roles of its groups",
		Example: "  mesh oidc show",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) (err error) {
				var out oidcSummary
				if out.SignInSettings, err = api.SignInShow.Do(ctx, client, api.None{}); err != nil {
					return err
				}
				if out.GroupListOut, err = api.GroupList.Do(ctx, client, api.None{}); err != nil {
					return err
				}
				return a.PrintResult(out, func() {
					printProvider(a, out.SignInSettings, client)
					var rows [][]string
					for _, m := range out.Mappings {
						rows = append(rows, []string{m.Group, m.Role, cmp.Or(m.Scope, "the whole mesh")})
					}
					fmt.Fprintln(a.Stdout)
					cli.PrintTable(a.Stdout, "no group has a role; add one with mesh oidc grant GROUP ROLE", []string{"GROUP", "ROLE", "ON"}, rows)
				})
			})
		},
	}
}

// groupMappingCommand returns the command for call. doneFormat receives the group and the grants.
func groupMappingCommand(a *cli.App, call api.Call[api.GroupMapping, api.None], short, doneFormat string) *cobra.Command {
	var on scopeList
	command := &cobra.Command{
		Use:     call.Method + " GROUP ROLE [--on SCOPE,…]",
		Short:   short,
		Example: "  mesh oidc " + call.Method + " shop-team deployer --on module/shop",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				grants, err := changeGrants(ctx, a, client, args[1], on, call == api.GroupRevoke, func(g api.Grant) error {
					_, err := call.Do(ctx, client, api.GroupMapping{Group: args[0], Grant: g})
					return err
				})
				if err != nil {
					return err
				}
				return a.PrintDone(doneFormat, args[0], grants)
			})
		},
	}
	command.Flags().Var(&on, "on", "scopes that the role applies to, such as module/shop or environment/staging (default: the whole mesh)")
	return command
}
