package change

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func routeCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "route", Short: "List routes, protect them, share host names and expose the dashboard"}
	command.AddCommand(routeProtectCommand(a), routeUnprotectCommand(a), routeExposeCommand(a), routeUnexposeCommand(a), &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List the deployed routes and the ingresses that serve them",
		Example: "  mesh route ls\n  mesh route ls shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.RouteList.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				if len(args) > 0 {
					out = selectRoutes(out, args[0])
				}
				return a.PrintResult(out, func() { printRoutes(a, out) })
			})
		},
	}, &cobra.Command{
		Use:     "share HOST MODULE...",
		Short:   "Allow these modules, and no others, to route different paths of a host name",
		Example: "  mesh route share example.org site api",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.RouteShare, api.SharedHost{Host: schema.ASCIIHostName(args[0]), Modules: args[1:]}, func(api.None) {
				fmt.Fprintf(a.Stdout, "%s can be routed by %s\n", args[0], strings.Join(args[1:], ", "))
			})
		},
	}, &cobra.Command{
		Use:     "unshare HOST",
		Short:   "Stop sharing a host name; deployed routes keep working",
		Example: "  mesh route unshare example.org",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.RouteShare, api.SharedHost{Host: schema.ASCIIHostName(args[0]), Modules: []string{}}, func(api.None) {
				fmt.Fprintf(a.Stdout, "%s is not shared; its deployed routes keep working\n", args[0])
			})
		},
	})
	return command
}

// selectRoutes limits a list to one module. It keeps the ingresses, because each serves every route.
func selectRoutes(out api.RouteListOut, module string) api.RouteListOut {
	out.Routes = slices.DeleteFunc(out.Routes, func(r api.Route) bool { return r.Module != module })
	out.SharedHosts = slices.DeleteFunc(out.SharedHosts, func(h api.SharedHost) bool { return !slices.Contains(h.Modules, module) })
	out.Passwords = slices.DeleteFunc(out.Passwords, func(p api.RoutePassword) bool { return p.Target != module })
	out.Conditions = slices.DeleteFunc(out.Conditions, func(c api.RouteCondition) bool { return c.Target != module })
	out.Pending = slices.DeleteFunc(out.Pending, func(other string) bool { return other != module })
	return out
}

func printRoutes(a *cli.App, out api.RouteListOut) {
	rows := make([][]string, 0, len(out.Routes))
	for _, r := range out.Routes {
		target := cmp.Or(r.Redirect, r.Service, fmt.Sprintf("port %d", r.Port))
		if r.Stopped && r.Redirect == "" {
			target = "maintenance page"
		}
		if r.Restricted {
			target += ", allowed addresses"
		}
		if r.Protected {
			target += ", password"
		}
		if r.Auth != "" {
			target += ", sign-in"
		}
		rows = append(rows, []string{r.Host + r.Path, r.Module, target, strings.Join(r.Nodes, ","), cli.OrDash(r.Certificate)})
	}
	noRoutes, noIngress := "no routes", "no node runs the ingress"
	if out.Limited {
		noRoutes, noIngress = "your role covers no module with a route", "ingress nodes outside your role are not shown"
	}
	cli.PrintTable(a.Stdout, noRoutes, []string{"ROUTE", "MODULE", "TARGET", "NODES", "CERTIFICATE"}, rows)
	for _, shared := range out.SharedHosts {
		fmt.Fprintf(a.Stdout, "%s is shared by %s\n", shared.Host, strings.Join(shared.Modules, ", "))
	}
	for _, p := range out.Passwords {
		fmt.Fprintf(a.Stdout, "a password is set for %s, with the user %s\n", describeSelector(p.RouteSelector), p.User)
	}
	for _, c := range out.Conditions {
		fmt.Fprintln(a.Stdout, describeCondition(c))
	}
	for _, module := range out.Pending {
		fmt.Fprintf(a.Stdout, "the protection of %s has changes that are not deployed; run: mesh deploy %[1]s --keep-build\n", module)
	}
	rows = nil
	for _, i := range out.Ingresses {
		state := "outdated"
		if i.Current {
			state = "current"
		}
		rows = append(rows, []string{i.Node, views.DescribeAddress(i.Address, i.PublicAddress, false), state})
	}
	fmt.Fprintln(a.Stdout)
	cli.PrintTable(a.Stdout, noIngress, []string{"INGRESS", "ADDRESS", "ROUTES"}, rows)
}
