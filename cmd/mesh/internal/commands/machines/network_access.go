package machines

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// accessTimeout limits the wait for the hosts to confirm a change of access.
const accessTimeout = 30 * time.Second

func networkAccessCommands(a *cli.App) []*cobra.Command {
	var force bool
	closePorts := &cobra.Command{
		Use:   "close",
		Short: "Close the internal ports, except to nodes and allowed addresses",
		Long: "Close the ports of the database, broker, registry, git server and providers, except to nodes and allowed addresses.\n" +
			"A new mesh starts that way. Nothing restarts, but the open connections of other machines stop working.",
		Example: "  mesh network close",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return setAccess(a, cmd, api.NetworkAccessIn{Closed: new(true), Force: force})
		},
	}
	closePorts.Flags().BoolVar(&force, "force", false, "close the ports although some nodes have not confirmed their addresses")
	return []*cobra.Command{closePorts, {
		Use:     "open",
		Short:   "Remove Mesh's rules for the internal ports, leaving them to your own firewall",
		Example: "  mesh network open",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return setAccess(a, cmd, api.NetworkAccessIn{Closed: new(false)})
		},
	}, {
		Use:     "allow ADDRESS...",
		Short:   "Allow addresses or networks to reach the internal ports",
		Example: "  mesh network allow 192.0.2.7 2001:db8::/64",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return setAccess(a, cmd, api.NetworkAccessIn{Allow: args})
		},
	}, {
		Use:     "disallow ADDRESS...",
		Short:   "Remove addresses or networks from the allowed ones",
		Example: "  mesh network disallow 192.0.2.7",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return setAccess(a, cmd, api.NetworkAccessIn{Disallow: args})
		},
	}, {
		Use:     "access",
		Short:   "Show the internal ports, and the machines that may reach them",
		Example: "  mesh network access",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.NetworkAccessShow.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				return printAccess(a, out)
			})
		},
	}}
}

// setAccess fails unless every node with internal ports applies the change.
func setAccess(a *cli.App, cmd *cobra.Command, in api.NetworkAccessIn) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if in.Closed != nil && !*in.Closed {
			if err := cli.ConfirmOnTerminal(ctx, a, "open the database, broker, registry and providers to every machine that can reach them?"); err != nil {
				return err
			}
		}
		isPending := func(n api.NodeAccess) bool { return n.Pending && len(n.Ports) > 0 }
		out, err := api.NetworkAccessSet.Do(ctx, client, in)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(out.Nodes, isPending) {
			fmt.Fprintln(a.Stderr, "waiting for the hosts to apply the change")
		}
		deadline := time.Now().Add(accessTimeout)
		for slices.ContainsFunc(out.Nodes, isPending) && time.Now().Before(deadline) && backoff.Sleep(ctx, 250*time.Millisecond) {
			out, err = api.NetworkAccessShow.Do(ctx, client, api.None{})
			if err != nil {
				return err
			}
		}
		if err := printAccess(a, out); err != nil {
			return err
		}
		for _, n := range out.Nodes {
			if isPending(n) || n.Problem != "" {
				return &api.Error{
					Code: api.CodeConflict, Message: "the change is stored, but " + n.Node + " has not applied it: " + cmp.Or(n.Problem, "its host has not responded"),
					Remedy: "check mesh node show " + n.Node + "; the host applies the change as soon as it can",
				}
			}
		}
		return nil
	})
}

func printAccess(a *cli.App, out api.NetworkAccess) error {
	return a.PrintResult(out, func() {
		if out.Closed {
			fmt.Fprintln(a.Stdout, "the internal ports are closed, except to nodes and allowed addresses")
		} else {
			fmt.Fprintln(a.Stdout, "the internal ports are open; close them with mesh network close")
		}
		fmt.Fprintf(a.Stdout, "allowed: %s\n\n", cmp.Or(strings.Join(out.Allowed, " "), "none"))
		var rows [][]string
		for _, n := range out.Nodes {
			state := "current"
			if n.Pending {
				state = "pending"
			}
			ports := strings.Trim(fmt.Sprint(n.Ports), "[]")
			rows = append(rows, []string{n.Node, cmp.Or(strings.Join(n.Sources, " "), "-"), cmp.Or(ports, "-"), cmp.Or(n.Problem, state)})
		}
		cli.PrintTable(a.Stdout, "no nodes", []string{"NODE", "ADMITTED FROM", "INTERNAL PORTS", "RULES"}, rows)
	})
}
