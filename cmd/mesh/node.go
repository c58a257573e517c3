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
	"github.com/mesh-control/mesh/schema"
)

func (a *app) nodeCommand() *cobra.Command {
	command := &cobra.Command{Use: "node", Short: "Manage the machines in the mesh"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List nodes and their state",
		Example: "  mesh node ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.NodeList, api.None{}, func(out api.NodeListOut) { a.printNodes(out.Nodes, true) })
		},
	}
	show := &cobra.Command{
		Use:     "show NODE",
		Short:   "Show a node with its modules and resources",
		Example: "  mesh node show n1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return callAndPrint(a, cmd, api.NodeShow, api.NodeRef{Node: args[0]}, a.printNode)
		},
	}
	label := &cobra.Command{
		Use:     "label NODE LABEL=VALUE…",
		Short:   "Set a node's labels; an empty value removes the label",
		Example: "  mesh node label n1 zone=eu stage=prod\n  mesh node label n1 zone=",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			labels, err := parseNameValuePairs("label", args[1:])
			if err != nil {
				return err
			}
			return callAndPrint(a, cmd, api.NodeLabel, api.NodeLabelIn{Node: args[0], Labels: labels}, func(node api.Node) {
				fmt.Fprintf(a.stdout, "%s has %s\n", node.Name, cmp.Or(formatLabels(node.Labels), "no labels"))
			})
		},
	}
	var relocate bool
	forget := &cobra.Command{
		Use:     "forget NODE",
		Short:   "Remove a node from the mesh",
		Long:    "Remove a node from the mesh, with everything assigned to it. If it still runs, empty it first with 'mesh node drain'.",
		Example: "  mesh node forget n2",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				deletion := dataChange{action: "forget " + args[0] + " and everything assigned to it", name: args[0], permanent: true}
				if err := deletion.confirm(ctx, a); err != nil {
					return err
				}
				call := api.NodeForget
				if relocate {
					call = api.NodeAbandon
				}
				if _, err := call.Do(ctx, client, api.NodeRef{Node: args[0]}); err != nil {
					return err
				}
				return a.printDone("%s is no longer a node of the mesh; its modules keep running", args[0])
			})
		},
	}
	addRelocateFlag(forget, &relocate)
	command.AddCommand(list, show, a.inviteCommand(), a.historyCommand(), label, forget, a.nodeMIGCommand(), a.nodeClearGPUCommand(), a.nodeSSHAccessCommand())
	command.AddCommand(a.nodePruneCommand(), a.nodeDriftCommand(), a.nodeUpgradeCommand(), a.nodeCollectCommand(), a.nodeSetAddressCommand())
	command.AddCommand(a.nodeSuspendOrResumeCommand(true), a.nodeSuspendOrResumeCommand(false), a.cordonCommand(), a.uncordonCommand(), a.drainCommand())
	return command
}

func (a *app) inviteCommand() *cobra.Command {
	var in api.NodeInviteIn
	var labels []string
	var valid time.Duration
	command := &cobra.Command{
		Use:     "invite NODE",
		Short:   "Print a single-use join command for a new node, or a cloud-init file",
		Example: "  mesh node invite n2 --label zone=eu\n  mesh node invite n4 --cloud-init --valid 1h > n4.yaml",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			var err error
			if in.Labels, err = parseNameValuePairs("--label", labels); err != nil {
				return err
			}
			if cmd.Flags().Changed("valid") { // older controllers reject the field
				if valid < time.Second || valid > 24*time.Hour {
					return usageError("--valid must be between 1s and 24h")
				}
				in.ValidSeconds = int(valid.Seconds())
			}
			return callAndPrint(a, cmd, api.NodeInvite, in, a.printInvitation)
		},
	}
	command.Flags().StringArrayVar(&labels, "label", nil, "label for the node, as LABEL=VALUE; may be repeated")
	command.Flags().BoolVar(&in.Rejoin, "rejoin", false, "let the joining machine replace an existing node of the same name")
	command.Flags().DurationVar(&valid, "valid", 15*time.Minute, "how long the invitation is valid, at most 24h")
	command.Flags().BoolVar(&in.CloudInit, "cloud-init", false, "print user data that installs the host on a new Debian or Ubuntu machine and joins")
	command.Flags().StringVar(&in.Arch, "arch", "", "architecture of the machine for --cloud-init: amd64 (default) or arm64")
	return command
}

func (a *app) printInvitation(out api.NodeInviteOut) {
	expires := out.Expires.Local().Format(time.TimeOnly)
	if out.Expires.Local().Day() != time.Now().Day() {
		expires = out.Expires.Local().Format(time.DateTime)
	}
	if out.CloudInit != "" {
		fmt.Fprint(a.stdout, out.CloudInit)
		fmt.Fprintf(a.stderr, "give this file as user data to the machine that becomes %s; it must boot and join before %s\n", out.Node, expires)
	} else {
		fmt.Fprintln(a.stdout, out.Command)
		fmt.Fprintf(a.stderr, "run this line as root on the machine that becomes %s, before %s; mesh-host must be installed there\n", out.Node, expires)
	}
	for _, note := range out.Notes {
		fmt.Fprintln(a.stderr, "note: "+note)
	}
}

// describePinAndBlockers explains why a node does not get a module's newest manifest.
func describePinAndBlockers(m api.NodeModule) string {
	var notes []string
	if m.Pin != nil {
		notes = append(notes, m.Pin.String())
	}
	if len(m.Blocked) > 0 {
		notes = append(notes, "held back: "+api.Messages(m.Blocked))
	}
	return orDash(strings.Join(notes, "; "))
}

// formatLabels formats labels as sorted, space-separated LABEL=VALUE pairs.
func formatLabels(labels map[string]string) string {
	words := make([]string, 0, len(labels))
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		words = append(words, key+"="+labels[key])
	}
	return strings.Join(words, " ")
}

func (a *app) printNode(out api.NodeShowOut) {
	a.printNodes([]api.Node{out.Node}, true)
	fmt.Fprintf(a.stdout, "\nlabels        %s\ncapabilities  %s\n\n",
		orDash(formatLabels(out.Node.Labels)), orDash(strings.Join(out.Node.Capabilities, " ")))
	rows := make([][]string, 0, len(out.Node.Modules))
	for _, m := range out.Node.Modules {
		rows = append(rows, []string{m.Module, m.State, shortID(m.Running), shortID(m.Declared), describePinAndBlockers(m)})
	}
	printTable(a.stdout, "no modules", []string{"MODULE", "STATE", "RUNNING", "DECLARED", "NOTE"}, rows)
	fmt.Fprintln(a.stdout)
	rows = make([][]string, 0, len(out.Resources))
	outputs := map[string]string{}
	for _, f := range out.Faults {
		outputs[f.Resource] = f.Fault.Output
	}
	for _, r := range out.Resources {
		note := firstLine(schema.JoinOutput(r.Message, outputs[r.ID]))
		rows = append(rows, []string{r.ID, r.Type, r.Phase, strconv.Itoa(r.Restarts), timeAgoOrDash(r.Since), orDash(note)})
	}
	printTable(a.stdout, "no resources reported", []string{"RESOURCE", "TYPE", "PHASE", "RESTARTS", "SINCE", "NOTE"}, rows)
}
