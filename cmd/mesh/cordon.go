package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) cordonCommand() *cobra.Command {
	var in api.NodeCordonIn
	command := &cobra.Command{
		Use:     "cordon NODE [--reason TEXT]",
		Short:   "Block new assignments to a node; its modules keep running and receiving pushes",
		Example: "  mesh node cordon n2 --reason \"disk replacement\"",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.NodeCordon.Do(ctx, client, in); err != nil {
					return err
				}
				return a.printDone("%s is cordoned: new assignments are blocked until mesh node uncordon %s", in.Node, in.Node)
			})
		},
	}
	command.Flags().StringVar(&in.Reason, "reason", "", "why the node is cordoned; shown to other operators")
	return command
}

func (a *app) uncordonCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "uncordon NODE",
		Short: "Allow new assignments to a node again, and restore the modules that 'mesh node drain' removed",
		Long: "Allow new assignments to a node. Modules that a drain removed are reassigned with their\n" +
			"settings, bindings and user-supplied secrets. The resulting plan is shown and then pushed.\n\n" + exitHelp,
		Example: "  mesh node uncordon n2",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.NodeUncordon.Do(ctx, client, api.NodeRef{Node: args[0]})
				if err != nil {
					return err
				}
				if len(out.Back) == 0 {
					return a.printDone("%s is uncordoned; mesh push --behind starts any replicas that were waiting for it", args[0])
				}
				fmt.Fprintf(a.stderr, "%s is uncordoned; restored modules: %s\n", args[0], strings.Join(out.Back, ", "))
				for _, note := range out.Notes {
					fmt.Fprintln(a.stderr, "note: "+note)
				}
				err = a.planAndPush(ctx, client, api.PlanIn{Nodes: args}, waveOptions{})
				if declined := (*exitError)(nil); errors.As(err, &declined) && declined.declined {
					return &exitError{
						code: declined.code, message: "the restored modules of " + args[0] + " are not pushed yet",
						hints: []string{"run mesh push " + args[0]},
					}
				}
				return err
			})
		},
	}
}

func (a *app) drainCommand() *cobra.Command {
	var in api.NodeDrainIn
	command := &cobra.Command{
		Use:   "drain NODE [--reason TEXT]",
		Short: "Cordon a node (block new assignments) and remove its modules, to prepare for maintenance",
		Long: "Cordon a node and remove its modules for maintenance. The plan is shown first. Modules scheduled\n" +
			"by 'mesh place' move to other nodes if they fit. A module manually assigned to only this node\n" +
			"stops until 'mesh node uncordon' restores it. Data stays on the machine, and the mesh retains\n" +
			"user-supplied secrets.\n\n" +
			"A module stays on the node if the mesh or another node depends on it. Stateful modules scheduled\n" +
			"by 'mesh place' also stay, unless you pass --relocate-stateful. If any module stays, the exit code\n" +
			"is 4.\n\n" + exitHelp,
		Example: "  mesh node drain n2 --reason \"kernel upgrade\"",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.drainNode(ctx, client, in) })
		},
	}
	command.Flags().StringVar(&in.Reason, "reason", "", "why the node is drained; shown to other operators")
	addRelocateFlag(command, &in.RelocateStateful)
	return command
}

func planDrain(ctx context.Context, client *apiclient.Client, in api.NodeDrainIn) (api.DrainPlan, error) {
	if in.RelocateStateful {
		in.Modules = []string{}
		return api.NodeDrainPreview.Do(ctx, client, in)
	}
	return api.NodeDrainPlan.Do(ctx, client, api.NodeRef{Node: in.Node}) // older controllers lack NodeDrainPreview
}

func (a *app) drainNode(ctx context.Context, client *apiclient.Client, in api.NodeDrainIn) error {
	plan, err := planDrain(ctx, client, in)
	if err != nil {
		return err
	}
	before, err := api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: plan.Involved()})
	if err != nil {
		return err
	}
	if before, err = a.excludeUnpushableNodes(before, nil, false); err != nil {
		return err
	}
	err = a.confirmPlan(ctx, func() {
		a.printDrainPlan(plan)
		if slices.ContainsFunc(before.Nodes, func(n api.NodePlan) bool { return n.Behind }) {
			fmt.Fprintln(a.stdout, "\nthe push also includes these pending changes:")
			a.printPlan(before)
		}
	}, "drain "+in.Node+"?")
	if err != nil {
		return err
	}
	in.Modules = plan.Off()
	if plan, err = api.NodeDrain.Do(ctx, client, in); err != nil {
		return err
	}
	after, err := api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: plan.Involved()})
	if err != nil {
		return err
	}
	// A moved replica needs new credentials for the services it uses, such as a database. Push to those
	// services' nodes first, so that the credentials work by the time the replica starts.
	slices.SortStableFunc(after.Nodes, func(x, y api.NodePlan) int { return countNewGrants(y) - countNewGrants(x) })
	if err := a.pushWaves(ctx, client, after, 1); err != nil {
		return err
	}
	if stay := len(plan.Modules) - len(in.Modules); stay > 0 {
		a.printError(fmt.Sprintf("%s could not be removed from %s", pluralize(stay, "module"), in.Node))
		return silentExit(exitPartly)
	}
	return nil
}

func countNewGrants(plan api.NodePlan) (n int) {
	for _, change := range plan.Changes {
		if change.Action == "create" && strings.Contains(change.Resource, "/grant.") {
			n++
		}
	}
	return n
}

// printDrainPlan prints what the drain does to each module, and warns about modules that will run nowhere.
func (a *app) printDrainPlan(plan api.DrainPlan) {
	rows := make([][]string, 0, len(plan.Modules))
	for _, m := range plan.Modules {
		if m.Stays != "" {
			rows = append(rows, []string{m.Module, "stays", m.Stays})
			continue
		}
		action, notes := "stops", []string{}
		switch {
		case len(m.Elsewhere) > 0:
			notes = append(notes, "runs on "+strings.Join(m.Elsewhere, ", ")+" as well")
		case m.To == "":
			notes = append(notes, "warning: it runs nowhere else")
		}
		if m.To != "" {
			action = "moves to " + m.To
		}
		if m.Waits != "" {
			action = "waits"
			notes = append(notes, m.Waits)
		}
		if len(m.Data) > 0 {
			notes = append(notes, "its data stays on the machine: "+strings.Join(m.Data, ", "))
		}
		if len(m.Secrets) > 0 {
			notes = append(notes, "its user-supplied secrets are retained: "+strings.Join(m.Secrets, ", "))
		}
		rows = append(rows, []string{m.Module, action, strings.Join(notes, "\n")})
	}
	printTable(a.stdout, "nothing is assigned to "+plan.Node, []string{"MODULE", "ACTION", "NOTE"}, rows)
}
