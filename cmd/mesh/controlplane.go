package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) controlPlaneCommand() *cobra.Command {
	command := &cobra.Command{Use: "control-plane", Short: "Run the controller, catalogue, builder and registry on several nodes"}
	add := &cobra.Command{
		Use:   "add NODE…",
		Short: "Run a controller, catalogue, builder and registry on more nodes",
		Long: "Run a controller, catalogue, builder and registry on more nodes, with the settings of an existing\n" +
			"member. The nodes receive the mesh's signing keys. Every node is then pushed, to learn the new\n" +
			"addresses; the plan is shown first. Adding a member again gives it new credentials.\n\n" +
			"The mesh must use external servers; see docs/operations/high-availability.md.\n\n" + exitHelp,
		Example: "  mesh control-plane add n2 n3",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, nodes []string) error {
			return a.changeControlPlane(cmd, api.ControlPlaneAdd, nodes, "give the mesh's signing keys and the control plane to %s?")
		},
	}
	remove := &cobra.Command{
		Use:   "rm NODE…",
		Short: "Remove the controller, catalogue, builder and registry from nodes",
		Long: "Remove the controller, catalogue, builder and registry from nodes, which may be down. Their other\n" +
			"modules keep running. Every node is then pushed; the plan is shown first.\n\n" + exitHelp,
		Example: "  mesh control-plane rm n1",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, nodes []string) error {
			return a.changeControlPlane(cmd, api.ControlPlaneRemove, nodes, "remove the control plane from %s?")
		},
	}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List the nodes that run the control plane",
		Example: "  mesh control-plane ls",
		Args:    cobra.NoArgs,
		RunE:    func(cmd *cobra.Command, _ []string) error { return a.withClient(cmd, a.listControlPlane) },
	}
	command.AddCommand(add, remove, list, a.controlPlaneSetCommand())
	return command
}

func (a *app) controlPlaneSetCommand() *cobra.Command {
	var options external.Options
	waves := waveOptions{}
	command := &cobra.Command{
		Use:   "set [--database URL] [--broker URL] [--s3 URL]",
		Short: "Change the addresses or passwords of the external database, broker or bucket",
		Long: "Change the addresses or passwords of the external database, broker or bucket. Pass all flags of\n" +
			"each server that changes. The controller tests the new credentials first. The affected\n" +
			"nodes are then pushed; the plan is shown first.\n\n" + exitHelp,
		Example: "  mesh control-plane set --database postgres://mesh@db1,db2,db4/mesh --database-password-file db.password",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			s, err := options.Apply(external.Services{})
			if err != nil {
				return usageError("%v", err)
			}
			if s == (external.Services{}) {
				return usageError("specify --database, --broker or --s3")
			}
			if _, err := waves.resolveWaveSize(1); err != nil {
				return err
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				in := api.ControlPlaneConfigureIn{Database: s.Database, Broker: s.Broker, BrokerAdmin: s.BrokerAdmin, S3: s.S3}
				if _, err := api.ControlPlaneConfigure.Do(ctx, client, in); err != nil {
					return err
				}
				return a.pushReachableNodes(ctx, client, waves)
			})
		},
	}
	options.AddFlags(command.Flags())
	command.Flags().StringVar(&waves.size, "wave", "1", "number or percentage of nodes to update at a time")
	return command
}

func (a *app) changeControlPlane(cmd *cobra.Command, change api.Call[api.ControlPlaneIn, api.ControlPlane], nodes []string, question string) error {
	return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if err := a.confirm(ctx, fmt.Sprintf(question, strings.Join(nodes, ", "))); err != nil {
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
		fmt.Fprintf(a.stderr, "the control plane is assigned to %s\n", strings.Join(members, ", "))
		return a.pushReachableNodes(ctx, client, waveOptions{})
	})
}

// pushReachableNodes is like `mesh push --behind`, but does not fail because a node is down, and exits with
// exitBlocked only if a module of the control plane is held back.
func (a *app) pushReachableNodes(ctx context.Context, client *apiclient.Client, waves waveOptions) error {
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
			fmt.Fprintf(a.stderr, "%s is skipped: it is %s; run mesh push %[1]s when it is back\n", node.Node, state)
		}
		return unreachable
	})
	for i := range plan.Nodes { // these modules have no data to leave behind, and are restarted when they need to be
		plan.Nodes[i].Warnings = slices.DeleteFunc(plan.Nodes[i].Warnings, func(w api.PlanWarning) bool {
			return isControlPlaneModule(w.Module)
		})
	}
	waves.whole = true // a member's modules and the addresses of the others work only together
	if err := a.confirmAndPush(ctx, client, plan, true, waves); err != nil && !errors.Is(err, errAllHeldBack) {
		return err
	}
	for _, node := range plan.Nodes {
		if slices.ContainsFunc(node.Blocked, func(b api.Blocked) bool { return isControlPlaneModule(b.Module) }) {
			return silentExit(exitBlocked)
		}
	}
	return nil
}

func isControlPlaneModule(module string) bool {
	return slices.Contains([]string{"controller", "catalogue", "builder", "registry"}, module)
}

func nodeStates(ctx context.Context, client *apiclient.Client) (map[string]string, error) {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	states := map[string]string{}
	for _, node := range list.Nodes {
		states[node.Name] = node.State
	}
	return states, err
}

func (a *app) listControlPlane(ctx context.Context, client *apiclient.Client) error {
	out, err := api.ControlPlaneList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	states, err := nodeStates(ctx, client)
	if err != nil {
		return err
	}
	return a.printResult(out, func() {
		var rows [][]string
		for _, m := range out.Members {
			rows = append(rows, []string{m.Node, states[m.Node], m.Address, strings.Join(m.Modules, ", ")})
		}
		printTable(a.stdout, "no controller is assigned", []string{"NODE", "STATE", "CONTROLLER", "MODULES"}, rows)
	})
}
