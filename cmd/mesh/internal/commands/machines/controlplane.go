package machines

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func controlPlaneCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "control-plane", Short: "Run the controller, catalogue, builder and registry on several nodes"}
	add := &cobra.Command{
		Use:   "add NODE…",
		Short: "Run a controller, catalogue, builder and registry on more nodes",
		Long: "Run a controller, catalogue, builder and registry on more nodes, with the settings of an existing\n" +
			"member. The nodes receive the mesh's signing keys. Every node is then pushed, to learn the new\n" +
			"addresses; the plan is shown first. Adding a member again gives it new credentials.\n\n" +
			"The mesh must use external servers; see docs/operations/high-availability.md.\n\n" + cli.ExitHelp,
		Example: "  mesh control-plane add n2 n3",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, nodes []string) error {
			return changeControlPlane(a, cmd, api.ControlPlaneAdd, nodes, "give the mesh's signing keys and the control plane to %s?")
		},
	}
	remove := &cobra.Command{
		Use:   "rm NODE…",
		Short: "Remove the controller, catalogue, builder and registry from nodes",
		Long: "Remove the controller, catalogue, builder and registry from nodes, which may be down. Their other\n" +
			"modules keep running. Every node is then pushed; the plan is shown first.\n\n" + cli.ExitHelp,
		Example: "  mesh control-plane rm n1",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, nodes []string) error {
			return changeControlPlane(a, cmd, api.ControlPlaneRemove, nodes, "remove the control plane from %s?")
		},
	}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List the nodes that run the control plane",
		Example: "  mesh control-plane ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return listControlPlane(ctx, a, client) })
		},
	}
	command.AddCommand(add, remove, list, controlPlaneSetCommand(a))
	return command
}

func controlPlaneSetCommand(a *cli.App) *cobra.Command {
	var options external.Options
	waves := pushes.WaveOptions{}
	command := &cobra.Command{
		Use:   "set [--database URL] [--broker URL] [--s3 URL]",
		Short: "Change the addresses or passwords of the external database, broker or bucket",
		Long: "Change the addresses or passwords of the external database, broker or bucket. Pass all flags of\n" +
			"each server that changes. The controller tests the new credentials first. The affected\n" +
			"nodes are then pushed; the plan is shown first.\n\n" + cli.ExitHelp,
		Example: "  mesh control-plane set --database postgres://mesh@db1,db2,db4/mesh --database-password-file db.password",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := options.Apply(external.Services{})
			if err != nil {
				return cli.UsageError("%v", err)
			}
			if s == (external.Services{}) {
				return cli.UsageError("specify --database, --broker or --s3")
			}
			if _, err := waves.ResolveWaveSize(1); err != nil {
				return err
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				in := api.ControlPlaneConfigureIn{Database: s.Database, Broker: s.Broker, BrokerAdmin: s.BrokerAdmin, S3: s.S3}
				if _, err := api.ControlPlaneConfigure.Do(ctx, client, in); err != nil {
					return err
				}
				return pushReachableNodes(ctx, a, client, waves)
			})
		},
	}
	options.AddFlags(command.Flags())
	command.Flags().StringVar(&waves.Size, "wave", "1", "number or percentage of nodes to update at a time")
	return command
}

func changeControlPlane(a *cli.App, cmd *cobra.Command, change api.Call[api.ControlPlaneIn, api.ControlPlane], nodes []string, question string) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if err := a.Confirm(ctx, fmt.Sprintf(question, strings.Join(nodes, ", "))); err != nil {
			return err
		}
		out, err := change.Do(ctx, client, api.ControlPlaneIn{Nodes: nodes})
		if err != nil {
			return err
		}
		var members []string
		for _, member := range out.Members {
			members = append(members, member.Node)
		}
		fmt.Fprintf(a.Stderr, "the control plane is assigned to %s\n", strings.Join(members, ", "))
		return pushReachableNodes(ctx, a, client, pushes.WaveOptions{})
	})
}

// pushReachableNodes is like `mesh push --behind`, but does not fail because a node is down, and exits with
// cli.ExitBlocked only if a module of the control plane is held back.
func pushReachableNodes(ctx context.Context, a *cli.App, client *apiclient.Client, waves pushes.WaveOptions) error {
	states, err := nodeStates(ctx, client)
	if err != nil {
		return err
	}
	plan, err := api.DeliveryPlan.Do(ctx, client, api.PlanIn{Behind: true})
	if err != nil {
		return err
	}
	plan.Nodes = slices.DeleteFunc(plan.Nodes, func(node api.NodePlan) bool {
		state := states[node.Node]
		unreachable := state == api.NodeSilent || state == api.NodeNeverHeard
		if unreachable {
			fmt.Fprintf(a.Stderr, "%s is skipped: it is %s; run mesh push %[1]s when it is back\n", node.Node, state)
		}
		return unreachable
	})
	for i := range plan.Nodes { // these modules have no data to leave behind, and are restarted when they need to be
		plan.Nodes[i].Warnings = slices.DeleteFunc(plan.Nodes[i].Warnings, func(w api.PlanWarning) bool {
			return isControlPlaneModule(w.Module)
		})
	}
	waves.Whole = true // a member's modules and the addresses of the others work only together
	if err := pushes.ConfirmAndPush(ctx, a, client, plan, true, waves); err != nil && !errors.Is(err, pushes.ErrAllHeldBack) {
		return err
	}
	for _, node := range plan.Nodes {
		if slices.ContainsFunc(node.Blocked, func(b api.Blocked) bool { return isControlPlaneModule(b.Module) }) {
			return cli.SilentExit(cli.ExitBlocked)
		}
	}
	return nil
}

func isControlPlaneModule(module string) bool {
	return slices.Contains([]string{"controller", "catalogue", "builder", "registry"}, module)
}

func nodeStates(ctx context.Context, client *apiclient.Client) (map[string]string, error) {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return nil, err
	}
	states := map[string]string{}
	for _, node := range list.Nodes {
		states[node.Name] = node.State
	}
	return states, nil
}

func listControlPlane(ctx context.Context, a *cli.App, client *apiclient.Client) error {
	out, err := api.ControlPlaneList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	states, err := nodeStates(ctx, client)
	if err != nil {
		return err
	}
	return a.PrintResult(out, func() {
		var rows [][]string
		for _, m := range out.Members {
			rows = append(rows, []string{m.Node, states[m.Node], m.Address, strings.Join(m.Modules, ", ")})
		}
		cli.PrintTable(a.Stdout, "no controller is assigned", []string{"NODE", "STATE", "CONTROLLER", "MODULES"}, rows)
	})
}
