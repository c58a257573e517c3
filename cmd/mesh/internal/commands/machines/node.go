package machines

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func nodeCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "node", Short: "Manage the machines in the mesh"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List nodes and their state",
		Example: "  mesh node ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.NodeList, api.None{}, func(out api.NodeListOut) { views.PrintNodes(a, out.Nodes, true) })
		},
	}
	show := &cobra.Command{
		Use:     "show NODE",
		Short:   "Show a node with its modules and resources",
		Example: "  mesh node show n1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.NodeShow, api.NodeRef{Node: args[0]}, func(out api.NodeShowOut) { views.PrintNode(a, out) })
		},
	}
	label := &cobra.Command{
		Use:     "label NODE LABEL=VALUE…",
		Short:   "Set a node's labels; an empty value removes the label",
		Example: "  mesh node label n1 zone=eu stage=prod\n  mesh node label n1 zone=",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			labels, err := cmdline.ParseNameValuePairs("label", args[1:])
			if err != nil {
				return err
			}
			return cli.CallAndPrint(a, cmd, api.NodeLabel, api.NodeLabelIn{Node: args[0], Labels: labels}, func(node api.Node) {
				fmt.Fprintf(a.Stdout, "%s has %s\n", node.Name, cmp.Or(cli.FormatLabels(node.Labels), "no labels"))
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
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				deletion := cli.DataChange{Action: "forget " + args[0] + " and everything assigned to it", Name: args[0], Permanent: true}
				if err := deletion.Confirm(ctx, a); err != nil {
					return err
				}
				call := api.NodeForget
				if relocate {
					call = api.NodeAbandon
				}
				if _, err := call.Do(ctx, client, api.NodeRef{Node: args[0]}); err != nil {
					return err
				}
				return a.PrintDone("%s is no longer a node of the mesh; its modules keep running", args[0])
			})
		},
	}
	cmdline.AddRelocateFlag(forget, &relocate)
	command.AddCommand(list, show, inviteCommand(a), historyCommand(a), label, forget, nodeMIGCommand(a), nodeClearGPUCommand(a), nodeSSHAccessCommand(a))
	command.AddCommand(nodePruneCommand(a), nodeDriftCommand(a), nodeUpgradeCommand(a), nodeCollectCommand(a), nodeSetAddressCommand(a))
	command.AddCommand(nodeSuspendOrResumeCommand(a, true), nodeSuspendOrResumeCommand(a, false), cordonCommand(a), uncordonCommand(a), drainCommand(a))
	return command
}

func inviteCommand(a *cli.App) *cobra.Command {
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
			if in.Labels, err = cmdline.ParseNameValuePairs("--label", labels); err != nil {
				return err
			}
			if cmd.Flags().Changed("valid") {
				if valid < time.Second || valid > 24*time.Hour {
					return cli.UsageError("--valid must be between 1s and 24h")
				}
				in.ValidSeconds = int(valid.Seconds())
			}
			return cli.CallAndPrint(a, cmd, api.NodeInvite, in, func(out api.NodeInviteOut) { printInvitation(a, out) })
		},
	}
	command.Flags().StringArrayVar(&labels, "label", nil, "label for the node, as LABEL=VALUE; may be repeated")
	command.Flags().BoolVar(&in.Rejoin, "rejoin", false, "let the joining machine replace an existing node of the same name")
	command.Flags().DurationVar(&valid, "valid", 15*time.Minute, "how long the invitation is valid, at most 24h")
	command.Flags().BoolVar(&in.CloudInit, "cloud-init", false, "print user data that installs the host on a new Debian or Ubuntu machine and joins")
	command.Flags().StringVar(&in.Arch, "arch", "", "architecture of the machine for --cloud-init: amd64 (default) or arm64")
	return command
}

func printInvitation(a *cli.App, out api.NodeInviteOut) {
	expires := out.Expires.Local().Format(time.TimeOnly)
	if out.Expires.Local().Day() != time.Now().Day() {
		expires = out.Expires.Local().Format(time.DateTime)
	}
	if out.CloudInit != "" {
		fmt.Fprint(a.Stdout, out.CloudInit)
		fmt.Fprintf(a.Stderr, "give this file as user data to the machine that becomes %s; it must boot and join before %s\n", out.Node, expires)
	} else {
		fmt.Fprintln(a.Stdout, out.Command)
		fmt.Fprintf(a.Stderr, "run this line as root on the machine that becomes %s, before %s; mesh-host must be installed there\n", out.Node, expires)
	}
	for _, note := range out.Notes {
		fmt.Fprintln(a.Stderr, "note: "+note)
	}
}
