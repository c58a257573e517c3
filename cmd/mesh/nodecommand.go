package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

func (a *app) nodePruneCommand() *cobra.Command {
	var all bool
	var reason string
	cmd := &cobra.Command{
		Use:   "prune NODE | prune --all --reason TEXT",
		Short: "Remove unused container images and unpacked archives from nodes",
		Long: "Remove the container images and unpacked archives that a node no longer uses, and its build cache.\n" +
			"If the mesh has more than one operator, --all by default needs the approval of a second one\n(see 'mesh batch').",
		Example: "  mesh node prune n1\n  mesh node prune --all --reason \"disks are filling up\"",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case all == (len(args) == 1):
				return usageError("specify either a node or --all")
			case all && reason == "":
				return usageError("--all requires --reason, which is shown to the approver")
			case all:
				return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.pruneAllNodes(ctx, client, reason) })
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				var out command.PruneOut
				if err := a.runNodeCommand(ctx, client, api.NodePrune, args[0], &out); err != nil {
					return err
				}
				return a.printResult(out, func() {
					for _, name := range slices.Concat(out.Images, out.Versions, out.Networks) {
						fmt.Fprintln(a.stdout, "removed "+name)
					}
					if out.BuildCache > 0 {
						fmt.Fprintf(a.stdout, "removed %.1f MB of build cache\n", float64(out.BuildCache)/1e6)
					} else if len(out.Images)+len(out.Versions) == 0 {
						fmt.Fprintf(a.stdout, "nothing to remove on %s\n", args[0])
						return
					}
					fmt.Fprintf(a.stdout, "%s and %s of archives removed, about %.1f MB\n",
						pluralize(len(out.Images), "image"), pluralize(len(out.Versions), "version"), float64(out.Freed)/1e6)
				})
			})
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "remove unused images and archives from every node")
	cmd.Flags().StringVar(&reason, "reason", "", "why the nodes are pruned; shown to the operator who approves the request (required with --all)")
	return cmd
}

// pruneAllNodes requests a prune on every node, as one batch.
func (a *app) pruneAllNodes(ctx context.Context, client *apiclient.Client, reason string) error {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	in := api.NodePruneManyIn{Reason: reason}
	for _, node := range list.Nodes {
		in.Nodes = append(in.Nodes, node.Name)
	}
	if err := a.confirm(ctx, "prune "+pluralize(len(in.Nodes), "node")+"?"); err != nil {
		return err
	}
	out, err := api.NodePruneMany.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.printResult(out, func() {
		if out.Held {
			fmt.Fprintf(a.stdout, "waiting for approval from %s: mesh batch approve %s\n", pluralize(out.Required, "other operator"), out.BatchID)
			return
		}
		fmt.Fprintf(a.stdout, "requested a prune on %s\n", pluralize(out.Size, "node"))
	})
}

func (a *app) nodeDriftCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "drift",
		Short:   "List the nodes whose actual state differed from their pushed declaration when last checked",
		Example: "  mesh node drift",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.FleetDrift, api.None{}, func(out api.FleetDriftOut) {
				rows := [][]string{}
				for _, d := range out.Nodes {
					rows = append(rows, []string{d.Node, timeAgo(d.Since), d.What})
				}
				printTable(a.stdout, "every node matches its declaration", []string{"NODE", "SINCE", "DRIFT"}, rows)
			})
		},
	}
}

func (a *app) nodeUpgradeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "upgrade NODE",
		Short: "Restart a node's mesh-host after its package was upgraded",
		Long: "Restart a node's mesh-host to run the binary that a package upgrade installed. Containers and\n" +
			"services keep running. If the node gets mesh-host from the built-in \"host\" module rather than\n" +
			"from a package, use 'mesh push' instead.",
		Example: "  mesh node upgrade n2",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				var out command.UpgradeOut
				if err := a.runNodeCommand(ctx, client, api.NodeUpgrade, args[0], &out); err != nil {
					return err
				}
				return a.printResult(out, func() { fmt.Fprintf(a.stdout, "%s now runs %s (previously %s)\n", args[0], out.After, out.Before) })
			})
		},
	}
}

func (a *app) nodeCollectCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:     "collect NODE -o FILE",
		Short:   "Save a node's diagnostics to an archive, excluding secrets",
		Example: "  mesh node collect n2 -o n2.tar.gz",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if file == "" {
				return usageError("no output file: specify -o FILE for the tar.gz archive")
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				var out command.CollectOut
				if err := a.runNodeCommand(ctx, client, api.NodeCollect, args[0], &out); err != nil {
					return err
				}
				if err := os.WriteFile(file, out.Bundle, 0o600); err != nil {
					return err
				}
				fmt.Fprintf(a.stdout, "wrote %s: %d KiB of diagnostics from %s\n", file, len(out.Bundle)>>10, args[0])
				return nil
			})
		},
	}
	cmd.Flags().StringVarP(&file, "output", "o", "", "path of the tar.gz archive to write")
	return cmd
}

// runNodeCommand sends a command to a node's host, waits for it and decodes the result.
func (a *app) runNodeCommand(ctx context.Context, client *apiclient.Client, call api.Call[api.NodeCommandIn, api.CommandsOut], node string, into any) error {
	submitted, err := call.Do(ctx, client, api.NodeCommandIn{Node: node, Within: int(a.timeout / time.Second)})
	if err != nil {
		return err
	}
	var finished api.Command
	if err := a.awaitCommands(ctx, client, submitted, func(c api.Command) { finished = c }); err != nil {
		return err
	}
	if err := commandError(finished); err != nil {
		return err
	}
	return json.Unmarshal(finished.Result, into)
}
