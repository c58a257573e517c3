package services

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func registryLoginCommand(a *cli.App) *cobra.Command {
	var user, file string
	command := &cobra.Command{
		Use:   "login HOST --user USER [--password-file FILE]",
		Short: "Store a login for an external registry, so that builds can pull private images from it",
		Long: `Store a login for an external registry, so that builds can pull private images from it. Builds of
every repository can use the login. The password or token is read from the terminal, standard input
or a file.

Docker Hub is docker.io. The controller's check of upstream tags uses the login too, but build steps
never see it. It is stored like a build secret, and is not tested until a build uses it. Use a
read-only token. Mesh does not renew tokens, so repeat the login from a timer for one that expires,
as ECR's do. Copied images stay after a logout. The permission is mesh:registries:login.`,
		Example: "  mesh registry login ghcr.io --user ci < token.txt",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if user == "" {
				return cli.UsageError("--user is missing")
			}
			password, err := a.ReadPassword(cmd.Context(), file)
			if err != nil {
				return err
			}
			in := api.RegistryLoginIn{Host: args[0], User: user, Password: strings.TrimRight(string(password), "\r\n")}
			return cli.CallAndPrint(a, cmd, api.RegistryLogin, in, func(out api.RegistryHostRef) {
				fmt.Fprintf(a.Stdout, "stored the login for %s; it is first tried when an image is needed\n", out.Host)
			})
		},
	}
	command.Flags().StringVarP(&user, "user", "u", "", "user name for the registry (required)")
	command.Flags().StringVar(&file, "password-file", "", "read the password from this file")
	return command
}

func registryLogoutCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "logout HOST",
		Short:   "Remove the stored login for an external registry",
		Example: "  mesh registry logout ghcr.io",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.RegistryLogout, api.RegistryHostRef{Host: args[0]}, func(out api.RegistryHostRef) {
				fmt.Fprintf(a.Stdout, "removed the login for %s\n", out.Host)
			})
		},
	}
}

func registryMirrorCommand(a *cli.App) *cobra.Command {
	var remove bool
	command := &cobra.Command{
		Use:   "mirror HOST MIRROR | mirror HOST --remove",
		Short: "Set or remove a mirror for an external registry; builds try the mirror first",
		Long: "Set or remove a mirror for an external registry; builds try the mirror first.\n\n" +
			"In the example, postgres:17 is read from harbor.example.org/hub/library/postgres:17. If that fails,\n" +
			"Mesh tries the registry itself and notes it in the build log. A private mirror needs its own login.\n" +
			"The permission is mesh:registries:mirror.",
		Example: "  mesh registry mirror docker.io harbor.example.org/hub",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := api.RegistryMirrorIn{Host: args[0]}
			if len(args) == 2 {
				in.Mirror = args[1]
			}
			if remove == (in.Mirror != "") {
				return cli.UsageError("specify either a mirror or --remove")
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.RegistryMirror.Do(ctx, client, in)
				if err != nil {
					return err
				}
				if remove {
					return a.PrintDone("removed the mirror of %s", out.Host)
				}
				return a.PrintDone("%s is tried before %s", in.Mirror, out.Host)
			})
		},
	}
	command.Flags().BoolVar(&remove, "remove", false, "stop using a mirror for the given external registry")
	return command
}

func registryHostsCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "hosts",
		Short:   "List the external registries for which a login or a mirror is configured",
		Example: "  mesh registry hosts",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.RegistryHosts, api.None{}, func(out api.RegistryHostsOut) {
				var rows [][]string
				for _, h := range out.Hosts {
					rows = append(rows, []string{h.Host, cli.OrDash(h.User), cli.OrDash(h.Mirror)})
				}
				cli.PrintTable(a.Stdout, "no logins or mirrors", []string{"HOST", "USER", "MIRROR"}, rows)
			})
		},
	}
}
