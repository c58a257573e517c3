package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/internal/network/dnscheck"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func (a *app) domainCommand() *cobra.Command {
	command := &cobra.Command{
		Use:   "domain",
		Short: "Manage the host names of modules, without a commit",
		Long: "Give modules host names, without a commit. A route without a \"host\" gets MODULE.DOMAIN, where DOMAIN\n" +
			"is the mesh's default, at first localhost. The module keeps that name when the default changes, until\n" +
			"you remove it. A change is pending until the module's next deploy.",
	}
	var container string
	add := a.domainChangeCommand(&cobra.Command{
		Use: "add MODULE HOST", Short: "Serve a module under another host name too", Example: "  mesh domain add shop www.example.org --deploy",
	}, api.DomainAdd, func(in *api.Domain) api.DeployChange {
		in.Container = container
		return api.DeployChange{AddDomain: in}
	})
	add.Flags().StringVar(&container, "container", "", "container whose routes the name gets (default: that of the module's first route)")
	remove := a.domainChangeCommand(&cobra.Command{
		Use: "rm MODULE HOST", Short: "Remove an added host name, or move a default one to the present domain", Example: "  mesh domain rm shop shop.localhost",
	}, api.DomainRemove, func(in *api.Domain) api.DeployChange { return api.DeployChange{RemoveDomain: in} })
	command.AddCommand(a.domainDefaultCommand(), add, remove, a.domainListCommand())
	return command
}

// domainChangeCommand completes a command that makes call. complete fills in its input, and returns that as a change for a deploy.
func (a *app) domainChangeCommand(command *cobra.Command, call api.Call[api.Domain, api.Domains], complete func(*api.Domain) api.DeployChange) *cobra.Command {
	deploy := command.Flags().Bool("deploy", false, "release the change now, with the build that is already deployed")
	command.Args = cobra.ExactArgs(2)
	command.RunE = func(cmd *cobra.Command, args []string) error {
		return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
			in := api.Domain{Module: args[0], Host: hostNameArgument(args[1])}
			change := complete(&in)
			if *deploy {
				if all, err := api.DomainList.Do(ctx, client, api.None{}); err == nil { // the role may not allow it
					a.checkAddedDomain(ctx, change, all)
				}
				return a.deployChange(ctx, client, in.Module, change, func() error {
					_, err := call.Do(ctx, client, in)
					return err
				})
			}
			all, err := call.Do(ctx, client, in)
			if err != nil {
				return err
			}
			a.checkAddedDomain(ctx, change, all)
			return a.printResult(all, func() {
				fmt.Fprintf(a.stdout, "changed the names of %s; deploy the change with: mesh deploy %[1]s --keep-build\n", args[0])
			})
		})
	}
	return command
}

// hostNameArgument returns a host name in the form that the controller stores.
func hostNameArgument(name string) string { return strings.ToLower(schema.ASCIIHostName(name)) }

// checkAddedDomain prints whether DNS points a new host name at an ingress.
func (a *app) checkAddedDomain(ctx context.Context, change api.DeployChange, all api.Domains) {
	if added := change.AddDomain; added != nil {
		fmt.Fprintf(a.stderr, "%s: %s\n", added.Host, dnscheck.Describe(ctx, net.DefaultResolver, added.Host, all.Ingresses))
	}
}

func (a *app) domainDefaultCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "default DOMAIN",
		Short:   "Set the domain under which modules get their default host names",
		Example: "  mesh domain default apps.example.org",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return callAndPrint(a, cmd, api.DomainDefault, api.DomainDefaultIn{Domain: hostNameArgument(args[0])}, func(all api.Domains) {
				fmt.Fprintf(a.stdout, "new modules get the name MODULE.%s\n", all.Default)
				fmt.Fprintf(a.stderr, "*.%s: %s\n", all.Default, dnscheck.Describe(cmd.Context(), net.DefaultResolver, "any-module."+all.Default, all.Ingresses))
				for _, d := range all.Domains {
					if d.Default && !strings.HasSuffix(d.Host, "."+all.Default) {
						fmt.Fprintf(a.stderr, "note: %s keeps %s; to move it: mesh domain rm %[1]s %[2]s --deploy\n", d.Module, d.Host)
					}
				}
			})
		},
	}
}

func (a *app) domainListCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List the added and default host names, and check that DNS points at an ingress",
		Example: "  mesh domain ls",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				all, err := api.DomainList.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				all.Domains = slices.DeleteFunc(all.Domains, func(d api.Domain) bool { return len(args) > 0 && d.Module != args[0] })
				return a.printResult(all, func() { a.printDomains(ctx, all) })
			})
		},
	}
}

func (a *app) printDomains(ctx context.Context, all api.Domains) {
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
	fmt.Fprintln(a.stderr, "the default domain is "+all.Default)
	printTable(a.stdout, "no host names outside module.json; mesh route ls lists all", []string{"HOST", "MODULE", "KIND", "DNS"}, rows)
}
