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
		Use: "cordon NODE [--reason TEXT]", Short: "Have a node get no new module; what it has goes on, and is pushed to", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.NodeCordon.Do(ctx, client, in); err != nil {
					return err
				}
				return a.did("%s is cordoned: it gets no new module until mesh node uncordon %s", in.Node, in.Node)
			})
		},
	}
	command.Flags().StringVar(&in.Reason, "reason", "", "why, for whoever wonders")
	return command
}

func (a *app) uncordonCommand() *cobra.Command {
	return &cobra.Command{
		Use: "uncordon NODE", Short: "Have a node get new modules again, and what was drained from it", Args: cobra.ExactArgs(1),
		Long: "Have a node get new modules again. What a drain has taken off it is assigned to it as it was, with\n" +
			"its settings, bindings and given secrets; the plan of that is shown, and pushed.\n\n" + exitHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := api.NodeUncordon.Do(ctx, client, api.NodeRef{Node: args[0]})
				if err != nil {
					return err
				}
				if len(out.Back) == 0 {
					return a.did("%s gets new modules again; mesh push --behind starts any replicas that were waiting for it", args[0])
				}
				fmt.Fprintf(a.stderr, "%s gets new modules again, and has back: %s\n", args[0], strings.Join(out.Back, ", "))
				for _, note := range out.Notes {
					fmt.Fprintln(a.stderr, "note: "+note)
				}
				err = a.push(ctx, client, api.PlanIn{Nodes: args}, waving{})
				if declined := (*outcome)(nil); errors.As(err, &declined) && declined.declined {
					return &outcome{code: declined.code, message: "what " + args[0] + " has back is not pushed yet", hints: []string{"mesh push " + args[0] + " does that"}}
				}
				return err
			})
		},
	}
}

func (a *app) drainCommand() *cobra.Command {
	var in api.NodeDrainIn
	command := &cobra.Command{
		Use: "drain NODE [--reason TEXT]", Short: "Cordon a node and take everything off it that can be", Args: cobra.ExactArgs(1),
		Long: "Cordon a node and take everything off it that can be, as before work on its machine. The plan is\n" +
			"shown first. What was placed goes to the nodes named in it, if any will do. What somebody has assigned\n" +
			"only there does not run until mesh node uncordon puts it back. Data stays on the machine, and given\n" +
			"secrets with the mesh.\n\n" +
			"Modules that the mesh or another node needs stay, and so do placed stateful modules unless you pass\n" +
			"--relocate-stateful. The exit code is then 4.\n\n" + exitHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.drain(ctx, client, in) })
		},
	}
	command.Flags().StringVar(&in.Reason, "reason", "", "why, for whoever wonders")
	relocateFlag(command, &in.RelocateStateful)
	return command
}

func planDrain(ctx context.Context, client *apiclient.Client, in api.NodeDrainIn) (api.DrainPlan, error) {
	if in.RelocateStateful {
		in.Modules = []string{}
		return api.NodeDrainPreview.Do(ctx, client, in)
	}
	return api.NodeDrainPlan.Do(ctx, client, api.NodeRef{Node: in.Node}) // older controllers have only this method
}

func (a *app) drain(ctx context.Context, client *apiclient.Client, in api.NodeDrainIn) error {
	plan, err := planDrain(ctx, client, in)
	if err != nil {
		return err
	}
	before, err := api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: plan.Involved()})
	if err != nil {
		return err
	}
	if before, err = a.leaveOut(before, nil, false); err != nil {
		return err
	}
	err = a.offer(ctx, func() {
		a.printDrain(plan)
		if slices.ContainsFunc(before.Nodes, func(n api.NodePlan) bool { return n.Behind }) {
			fmt.Fprintln(a.stdout, "\nthe same push brings what is behind as well:")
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
	// A replica that moves cannot log in before its provider has the grant.
	slices.SortStableFunc(after.Nodes, func(x, y api.NodePlan) int { return newGrants(y) - newGrants(x) })
	if err := a.pushWaves(ctx, client, after, 1); err != nil {
		return err
	}
	if stay := len(plan.Modules) - len(in.Modules); stay > 0 {
		a.complain(fmt.Sprintf("%s of %s could not be taken off", count(stay, "module"), in.Node))
		return said(exitPartly)
	}
	return nil
}

func newGrants(plan api.NodePlan) (n int) {
	for _, change := range plan.Changes {
		if change.Action == "create" && strings.Contains(change.Resource, "/grant.") {
			n++
		}
	}
	return n
}

// printDrain says for each module what happens to it, and what nobody does meanwhile.
func (a *app) printDrain(plan api.DrainPlan) {
	rows := make([][]string, 0, len(plan.Modules))
	for _, m := range plan.Modules {
		if m.Stays != "" {
			rows = append(rows, []string{m.Module, "stays", m.Stays})
			continue
		}
		then, notes := "ends", []string{}
		switch {
		case len(m.Elsewhere) > 0:
			notes = append(notes, "runs on "+strings.Join(m.Elsewhere, ", ")+" as well")
		case m.To == "":
			notes = append(notes, "warning: it runs nowhere else")
		}
		if m.To != "" {
			then = "goes to " + m.To
		}
		if m.Waits != "" {
			then = "waits"
			notes = append(notes, m.Waits)
		}
		if len(m.Data) > 0 {
			notes = append(notes, "its data stays on the machine: "+strings.Join(m.Data, ", "))
		}
		if len(m.Secrets) > 0 {
			notes = append(notes, "the mesh keeps its given secrets: "+strings.Join(m.Secrets, ", "))
		}
		rows = append(rows, []string{m.Module, then, strings.Join(notes, "\n")})
	}
	table(a.stdout, "nothing is assigned to "+plan.Node, []string{"MODULE", "THEN", "NOTE"}, rows)
}
