package change

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/internal/network/dnscheck"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func domainCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{
		Use:   "domain",
		Short: "Manage the host names of modules, without a commit",
		Long: "Give modules host names, without a commit. A route without a \"host\" gets MODULE.DOMAIN, where DOMAIN\n" +
			"is the mesh's default, at first localhost. The module keeps that name when the default changes, until\n" +
			"you remove it. A change is pending until the module's next deploy.",
	}
	var container string
	add := domainChangeCommand(a, &cobra.Command{
		Use: "add MODULE HOST", Short: "Serve a module under another host name too", Example: "  mesh domain add shop www.example.org --deploy",
	}, api.DomainAdd, func(in *api.Domain) api.DeployChange {
		in.Container = container
		return api.DeployChange{AddDomain: in}
	})
	add.Flags().StringVar(&container, "container", "", "container whose routes the name gets (default: that of the module's first route)")
	remove := domainChangeCommand(a, &cobra.Command{
		Use: "rm MODULE HOST", Short: "Remove an added host name, or move a default one to the present domain", Example: "  mesh domain rm shop shop.localhost",
	}, api.DomainRemove, func(in *api.Domain) api.DeployChange { return api.DeployChange{RemoveDomain: in} })
	command.AddCommand(domainDefaultCommand(a), add, remove, domainListCommand(a))
	return command
}

// domainChangeCommand completes a command that makes call. complete fills in its input, and returns that as a change for a deploy.
func domainChangeCommand(a *cli.App, command *cobra.Command, call api.Call[api.Domain, api.Domains], complete func(*api.Domain) api.DeployChange) *cobra.Command {
	deploy := command.Flags().Bool("deploy", false, "release the change now, with the build that is already deployed")
	command.Args = cobra.ExactArgs(2)
	command.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
			in := api.Domain{Module: args[0], Host: cmdline.HostNameArgument(args[1])}
			change := complete(&in)
			if *deploy {
				if all, err := api.DomainList.Do(ctx, client, api.None{}); err == nil { // the role may not allow it
					checkAddedDomain(ctx, a, change, all)
				}
				return deployChange(ctx, a, client, in.Module, change)
			}
			all, err := call.Do(ctx, client, in)
			if err != nil {
				return err
			}
			checkAddedDomain(ctx, a, change, all)
			return a.PrintResult(all, func() {
				fmt.Fprintf(a.Stdout, "changed the names of %s; deploy the change with: mesh deploy %[1]s --keep-build\n", args[0])
			})
		})
	}
	return command
}

// checkAddedDomain prints whether DNS points a new host name at an ingress.
func checkAddedDomain(ctx context.Context, a *cli.App, change api.DeployChange, all api.Domains) {
	if added := change.AddDomain; added != nil {
		fmt.Fprintf(a.Stderr, "%s: %s\n", added.Host, dnscheck.Describe(ctx, net.DefaultResolver, added.Host, all.Ingresses))
	}
}

func domainDefaultCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "default DOMAIN",
		Short:   "Set the domain under which modules get their default host names",
		Example: "  mesh domain default apps.example.org",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.DomainDefault, api.DomainDefaultIn{Domain: cmdline.HostNameArgument(args[0])}, func(all api.Domains) {
				fmt.Fprintf(a.Stdout, "new modules get the name MODULE.%s\n", all.Default)
				fmt.Fprintf(a.Stderr, "*.%s: %s\n", all.Default, dnscheck.Describe(cmd.Context(), net.DefaultResolver, "any-module."+all.Default, all.Ingresses))
				for _, d := range all.Domains {
					if d.Default && !strings.HasSuffix(d.Host, "."+all.Default) {
						fmt.Fprintf(a.Stderr, "note: %s keeps %s; to move it: mesh domain rm %[1]s %[2]s --deploy\n", d.Module, d.Host)
					}
				}
			})
		},
	}
}

func domainListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List the added and default host names, and check that DNS points at an ingress",
		Example: "  mesh domain ls",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				all, err := api.DomainList.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				all.Domains = slices.DeleteFunc(all.Domains, func(d api.Domain) bool { return len(args) > 0 && d.Module != args[0] })
				return a.PrintResult(all, func() { printDomains(ctx, a, all) })
			})
		},
	}
}

func printDomains(ctx context.Context, a *cli.App, all api.Domains) {
	rows := make([][]string, len(all.Domains))
	var lookups errgroup.Group
	lookups.SetLimit(32)
	for i, d := range all.Domains {
		kind := "added"
		if d.Default {
			kind = "default"
		}
		if d.Redirect != "" {
			kind = "redirects to " + d.Redirect
		}
		lookups.Go(func() error {
			rows[i] = []string{d.Host, strings.TrimSuffix(d.Module+"/"+d.Container, "/"), kind, dnscheck.Describe(ctx, net.DefaultResolver, d.Host, all.Ingresses)}
			return nil
		})
	}
	_ = lookups.Wait() // none fails
	fmt.Fprintln(a.Stderr, "the default domain is "+all.Default)
	cli.PrintTable(a.Stdout, "no host names outside module.json; mesh route ls lists all", []string{"HOST", "MODULE", "KIND", "DNS"}, rows)
}
