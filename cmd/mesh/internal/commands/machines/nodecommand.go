package machines

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

func nodePruneCommand(a *cli.App) *cobra.Command {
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
				return cli.UsageError("specify either a node or --all")
			case all && reason == "":
				return cli.UsageError("--all requires --reason, which is shown to the approver")
			case all:
				return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					return pruneAllNodes(ctx, a, client, reason)
				})
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				var out command.PruneOut
				if err := runNodeCommand(ctx, a, client, api.NodePrune, args[0], &out); err != nil {
					return err
				}
				return a.PrintResult(out, func() {
					for _, name := range slices.Concat(out.Images, out.Versions, out.Networks) {
						fmt.Fprintln(a.Stdout, "removed "+name)
					}
					if out.BuildCache > 0 {
						fmt.Fprintf(a.Stdout, "removed %.1f MB of build cache\n", float64(out.BuildCache)/1e6)
					} else if len(out.Images)+len(out.Versions) == 0 {
						fmt.Fprintf(a.Stdout, "nothing to remove on %s\n", args[0])
						return
					}
					fmt.Fprintf(a.Stdout, "%s and %s of archives removed, about %.1f MB\n",
						cli.Pluralize(len(out.Images), "image"), cli.Pluralize(len(out.Versions), "version"), float64(out.Freed)/1e6)
				})
			})
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "remove unused images and archives from every node")
	cmd.Flags().StringVar(&reason, "reason", "", "why the nodes are pruned; shown to the operator who approves the request (required with --all)")
	return cmd
}

// pruneAllNodes requests a prune on every node, as one batch.
func pruneAllNodes(ctx context.Context, a *cli.App, client *apiclient.Client, reason string) error {
	list, err := api.NodeList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	in := api.NodePruneManyIn{Reason: reason}
	for _, node := range list.Nodes {
		in.Nodes = append(in.Nodes, node.Name)
	}
	if err := a.Confirm(ctx, "prune "+cli.Pluralize(len(in.Nodes), "node")+"?"); err != nil {
		return err
	}
	out, err := api.NodePruneMany.Do(ctx, client, in)
	if err != nil {
		return err
	}
	return a.PrintResult(out, func() {
		if out.Held {
			fmt.Fprintf(a.Stdout, "waiting for approval from %s: mesh batch approve %s\n", cli.Pluralize(out.Required, "other operator"), out.BatchID)
			return
		}
		fmt.Fprintf(a.Stdout, "requested a prune on %s\n", cli.Pluralize(out.Size, "node"))
	})
}

func nodeDriftCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "drift",
		Short:   "List the nodes whose actual state differed from their pushed declaration when last checked",
		Example: "  mesh node drift",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.FleetDrift, api.None{}, func(out api.FleetDriftOut) {
				rows := [][]string{}
				for _, d := range out.Nodes {
					rows = append(rows, []string{d.Node, cli.TimeAgo(d.Since), d.What})
				}
				cli.PrintTable(a.Stdout, "every node matches its declaration", []string{"NODE", "SINCE", "DRIFT"}, rows)
			})
		},
	}
}

func nodeUpgradeCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "upgrade NODE",
		Short: "Restart a node's mesh-host after its package was upgraded",
		Long: "Restart a node's mesh-host to run the binary that a package upgrade installed. Containers and\n" +
			"services keep running. If the node gets mesh-host from the built-in \"host\" module rather than\n" +
			"from a package, use 'mesh push' instead.",
		Example: "  mesh node upgrade n2",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				var out command.UpgradeOut
				if err := runNodeCommand(ctx, a, client, api.NodeUpgrade, args[0], &out); err != nil {
					return err
				}
				return a.PrintResult(out, func() { fmt.Fprintf(a.Stdout, "%s now runs %s (previously %s)\n", args[0], out.After, out.Before) })
			})
		},
	}
}

func nodeCollectCommand(a *cli.App) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:     "collect NODE -o FILE",
		Short:   "Save a node's diagnostics to an archive, excluding secrets",
		Example: "  mesh node collect n2 -o n2.tar.gz",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if file == "" {
				return cli.UsageError("no output file: specify -o FILE for the tar.gz archive")
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				var out command.CollectOut
				if err := runNodeCommand(ctx, a, client, api.NodeCollect, args[0], &out); err != nil {
					return err
				}
				if err := os.WriteFile(file, out.Bundle, 0o600); err != nil {
					return err
				}
				fmt.Fprintf(a.Stdout, "wrote %s: %d KiB of diagnostics from %s\n", file, len(out.Bundle)>>10, args[0])
				return nil
			})
		},
	}
	cmd.Flags().StringVarP(&file, "output", "o", "", "path of the tar.gz archive to write")
	return cmd
}

// runNodeCommand sends a command to a node's host, waits for it and decodes the result.
func runNodeCommand(ctx context.Context, a *cli.App, client *apiclient.Client, call api.Call[api.NodeCommandIn, api.CommandsOut], node string, into any) error {
	submitted, err := call.Do(ctx, client, api.NodeCommandIn{Node: node, Within: int(a.Timeout / time.Second)})
	if err != nil {
		return err
	}
	var finished api.Command
	if err := workload.AwaitCommands(ctx, a, client, submitted, func(c api.Command) { finished = c }); err != nil {
		return err
	}
	if err := workload.CommandError(finished); err != nil {
		return err
	}
	return json.Unmarshal(finished.Result, into)
}
