package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
)

func (a *app) routeCommand() *cobra.Command {
	command := &cobra.Command{Use: "route", Short: "List routes, set their passwords, share host names and expose the dashboard"}
	command.AddCommand(a.routeProtectCommand(), a.routeUnprotectCommand(), a.routeExposeCommand(), a.routeUnexposeCommand(), &cobra.Command{
		Use:     "ls",
		Short:   "List the deployed routes and the ingresses that serve them",
		Example: "  mesh route ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.RouteList, api.None{}, a.printRoutes)
		},
	}, &cobra.Command{
		Use:     "share HOST MODULE...",
		Short:   "Allow these modules, and no others, to route different paths of a host name",
		Example: "  mesh route share example.org site api",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return callAndPrint(a, cmd, api.RouteShare, api.SharedHost{Host: args[0], Modules: args[1:]}, func(api.None) {
				fmt.Fprintf(a.stdout, "%s can be routed by %s\n", args[0], strings.Join(args[1:], ", "))
			})
		},
	}, &cobra.Command{
		Use:     "unshare HOST",
		Short:   "Stop sharing a host name; deployed routes keep working",
		Example: "  mesh route unshare example.org",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return callAndPrint(a, cmd, api.RouteShare, api.SharedHost{Host: args[0], Modules: []string{}}, func(api.None) {
				fmt.Fprintf(a.stdout, "%s is not shared; its deployed routes keep working\n", args[0])
			})
		},
	})
	return command
}

func (a *app) printRoutes(out api.RouteListOut) {
	rows := make([][]string, 0, len(out.Routes))
	for _, r := range out.Routes {
		target := cmp.Or(r.Redirect, r.Service, fmt.Sprintf("port %d", r.Port))
		if r.Stopped && r.Redirect == "" {
			target = "maintenance page"
		}
		if r.Protected {
			target += ", password"
		}
		rows = append(rows, []string{r.Host + r.Path, r.Module, target, strings.Join(r.Nodes, ","), orDash(r.Certificate)})
	}
	noRoutes, noIngress := "no routes", "no node runs the ingress"
	if out.Limited {
		noRoutes, noIngress = "your role covers no module with a route", "ingress nodes outside your role are not shown"
	}
	printTable(a.stdout, noRoutes, []string{"ROUTE", "MODULE", "TARGET", "NODES", "CERTIFICATE"}, rows)
	for _, shared := range out.SharedHosts {
		fmt.Fprintf(a.stdout, "%s is shared by %s\n", shared.Host, strings.Join(shared.Modules, ", "))
	}
	for _, p := range out.Passwords {
		fmt.Fprintf(a.stdout, "a password is set for %s, with the user %s\n", describeSelector(p.RouteSelector), p.User)
	}
	rows = nil
	for _, i := range out.Ingresses {
		state := "outdated"
		if i.Current {
			state = "current"
		}
		rows = append(rows, []string{i.Node, describeAddress(i.Address, i.PublicAddress, false), state})
	}
	fmt.Fprintln(a.stdout)
	printTable(a.stdout, noIngress, []string{"INGRESS", "ADDRESS", "ROUTES"}, rows)
}
