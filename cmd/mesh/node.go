package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) nodeCommand() *cobra.Command {
	command := &cobra.Command{Use: "node", Short: "The mesh's machines"}
	list := &cobra.Command{
		Use: "ls", Short: "Every node and its state", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return answered(a, cmd, api.NodeList, api.None{}, func(out api.NodeListOut) { a.printNodes(out.Nodes, true) })
		},
	}
	show := &cobra.Command{
		Use: "show NODE", Short: "A node with its modules and resources", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return answered(a, cmd, api.NodeShow, api.NodeRef{Node: args[0]}, a.printNode)
		},
	}
	label := &cobra.Command{
		Use: "label NODE LABEL=VALUE…", Short: "Set labels; an empty value removes one", Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			labels, err := pairs("label", args[1:])
			if err != nil {
				return err
			}
			return answered(a, cmd, api.NodeLabel, api.NodeLabelIn{Node: args[0], Labels: labels}, func(node api.Node) {
				fmt.Fprintf(a.stdout, "%s has %s\n", node.Name, cmp.Or(labelled(node.Labels), "no labels"))
			})
		},
	}
	var relocate bool
	forget := &cobra.Command{
		Use: "forget NODE", Short: "Remove a node from the mesh", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.ask(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if err := a.confirm(ctx, "forget "+args[0]+" and everything assigned to it?"); err != nil {
					return err
				}
				call := api.NodeForget
				if relocate {
					call = api.NodeAbandon
				}
				if _, err := call.Do(ctx, client, api.NodeRef{Node: args[0]}); err != nil {
					return err
				}
				return a.did("%s is no longer a node of the mesh; what it runs, it runs on", args[0])
			})
		},
	}
	relocateFlag(forget, &relocate)
	command.AddCommand(list, show, a.inviteCommand(), a.historyCommand(), label, a.nodePruneCommand(), a.nodeDriftCommand(), a.nodeUpgradeCommand(), a.nodeCollectCommand(), forget)
	command.AddCommand(a.nodeSuspendCommand(true), a.nodeSuspendCommand(false), a.cordonCommand(), a.uncordonCommand(), a.drainCommand())
	return command
}

func (a *app) inviteCommand() *cobra.Command {
	var in api.NodeInviteIn
	var labels []string
	command := &cobra.Command{
		Use: "invite NODE", Short: "Print the line that makes a machine this node; it holds for 15 minutes, once", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			var err error
			if in.Labels, err = pairs("--label", labels); err != nil {
				return err
			}
			return answered(a, cmd, api.NodeInvite, in, func(out api.NodeInviteOut) {
				fmt.Fprintln(a.stdout, out.Command)
				fmt.Fprintf(a.stderr, "run this line as root on the machine that becomes %s, before %s; it needs the program mesh-host there\n", out.Node, out.Expires.Local().Format(time.TimeOnly))
				for _, note := range out.Notes {
					fmt.Fprintln(a.stderr, "note: "+note)
				}
			})
		},
	}
	command.Flags().StringArrayVar(&labels, "label", nil, "LABEL=VALUE, given to the node; may be repeated")
	command.Flags().BoolVar(&in.Rejoin, "rejoin", false, "put the machine in the place of the one that is this node now")
	return command
}

// noteOf says why a module does not get its newest manifest.
func noteOf(m api.NodeModule) string {
	var notes []string
	if m.Pin != nil {
		notes = append(notes, m.Pin.String())
	}
	if len(m.Blocked) > 0 {
		notes = append(notes, "held back: "+api.Messages(m.Blocked))
	}
	return orDash(strings.Join(notes, "; "))
}

// labelled is a node's labels as they are given to mesh node label.
func labelled(labels map[string]string) string {
	words := make([]string, 0, len(labels))
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		words = append(words, key+"="+labels[key])
	}
	return strings.Join(words, " ")
}

func (a *app) printNode(out api.NodeShowOut) {
	a.printNodes([]api.Node{out.Node}, true)
	fmt.Fprintf(a.stdout, "\nlabels        %s\ncapabilities  %s\n\n", orDash(labelled(out.Node.Labels)), orDash(strings.Join(out.Node.Capabilities, " ")))
	rows := make([][]string, 0, len(out.Node.Modules))
	for _, m := range out.Node.Modules {
		rows = append(rows, []string{m.Module, m.State, short(m.Running), short(m.Declared), noteOf(m)})
	}
	table(a.stdout, "no modules", []string{"MODULE", "STATE", "RUNNING", "DECLARED", "NOTE"}, rows)
	fmt.Fprintln(a.stdout)
	rows = make([][]string, 0, len(out.Resources))
	for _, r := range out.Resources {
		rows = append(rows, []string{r.ID, r.Type, r.Phase, strconv.Itoa(r.Restarts), since(r.Since), orDash(firstLine(r.Message))})
	}
	table(a.stdout, "no report of any resource", []string{"RESOURCE", "TYPE", "PHASE", "RESTARTS", "SINCE", "NOTE"}, rows)
}
