package change

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

func restartCommand(a *cli.App) *cobra.Command {
	var node string
	var cancel bool
	cmd := &cobra.Command{
		Use:   "restart MODULE[/RESOURCE]",
		Short: "Restart a module's containers and services",
		Long: "Restart a module's containers and services one at a time, node by node. Each must be healthy\n" +
			"before the next is restarted. The controller continues even if this command ends;\n'mesh cancel' stops it.\n\n" + cli.ExitHelp,
		Example: "  mesh restart shop\n  mesh restart shop/server --node n1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				target := workload.ParseResourceTarget(a, args[0], node)
				if cancel {
					return operations.CancelUnfinished(ctx, a, client, api.KindRestart, api.OperationListIn{Module: target.Module, Node: node})
				}
				found, err := api.ResourceRunning.Do(ctx, client, target)
				if err != nil {
					return err
				}
				for _, n := range found.Nodes {
					for _, resource := range n.Resources {
						fmt.Fprintf(a.Stderr, "  restart %-9s %s on %s\n", resource.Type, resource.ID, n.Node)
					}
				}
				if err := a.Confirm(ctx, "restart this?"); err != nil {
					return err
				}
				return restart(ctx, a, client, target)
			})
		},
	}
	cmdline.AddSingleNodeFlag(cmd, &node, "restart only on this node")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "stop the restart that is in progress before its next node")
	return cmd
}

func restart(ctx context.Context, a *cli.App, client *apiclient.Client, target api.Target) error {
	op, err := operations.StartOperation(ctx, client, api.OperationRestart, target)
	if err != nil {
		return err
	}
	ended := api.CommandsOut{Commands: []api.Command{}}
	op, err = operations.WatchOperation(ctx, a, client, op, &operations.OperationWatcher{
		Resume: "mesh cancel " + target.Module + " stops it",
		OnChange: func(_ context.Context, op api.Operation) error {
			for _, c := range op.Commands[min(len(ended.Commands), len(op.Commands)):] {
				if c.Ended {
					ended.Commands = append(ended.Commands, c)
					printRestartResults(a, c)
				}
			}
			return nil
		},
	})
	if err != nil {
		return err
	}
	return cmp.Or(a.PrintResult(ended, func() {}), operations.OperationError(op))
}

func printRestartResults(a *cli.App, c api.Command) {
	var out command.RestartOut
	if a.Output == "json" || len(c.Result) == 0 || json.Unmarshal(c.Result, &out) != nil {
		return
	}
	for _, resource := range out.Resources {
		line := fmt.Sprintf("%s  %s  %s", c.Node, resource.Resource, resource.State)
		if resource.Millis > 0 {
			line += fmt.Sprintf(" after %.1fs", float64(resource.Millis)/1000)
		}
		if resource.Message != "" {
			line += ": " + resource.Message
		}
		fmt.Fprintln(a.Stdout, line)
		cli.PrintOutput(a.Stdout, resource.Output)
	}
}
