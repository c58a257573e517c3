package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
)

func (a *app) restartCommand() *cobra.Command {
	var node string
	var cancel bool
	cmd := &cobra.Command{
		Use:   "restart MODULE[/RESOURCE]",
		Short: "Restart a module's containers and services",
		Long: "Restart a module's containers and services one at a time, node by node. Each must be healthy\n" +
			"before the next is restarted. The controller continues even if this command ends;\n'mesh cancel' stops it.\n\n" + exitHelp,
		Example: "  mesh restart shop\n  mesh restart shop/server --node n1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				target := a.parseResourceTarget(args[0], node)
				if cancel {
					return a.cancelUnfinished(ctx, client, api.KindRestart, api.OperationListIn{Module: target.Module, Node: node})
				}
				found, err := api.ResourceRunning.Do(ctx, client, target)
				if err != nil {
					return err
				}
				for _, n := range found.Nodes {
					for _, resource := range n.Resources {
						fmt.Fprintf(a.stderr, "  restart %-9s %s on %s\n", resource.Type, resource.ID, n.Node)
					}
				}
				if err := a.confirm(ctx, "restart this?"); err != nil {
					return err
				}
				return a.restart(ctx, client, target)
			})
		},
	}
	addSingleNodeFlag(cmd, &node, "restart only on this node")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "stop the restart that is in progress before its next node")
	return cmd
}

func (a *app) restart(ctx context.Context, client *apiclient.Client, target api.Target) error {
	op, err := startOperation(ctx, client, api.OperationRestart, target)
	if err != nil {
		return err
	}
	ended := api.CommandsOut{Commands: []api.Command{}}
	op, err = a.watchOperation(ctx, client, op, &operationWatcher{
		resume: "mesh cancel " + target.Module + " stops it",
		onChange: func(_ context.Context, op api.Operation) error {
			for _, c := range op.Commands[min(len(ended.Commands), len(op.Commands)):] {
				if c.Ended {
					ended.Commands = append(ended.Commands, c)
					a.printRestartResults(c)
				}
			}
			return nil
		},
	})
	if err != nil {
		return err
	}
	return cmp.Or(a.printResult(ended, func() {}), operationError(op))
}

func (a *app) printRestartResults(c api.Command) {
	var out command.RestartOut
	if a.output == "json" || len(c.Result) == 0 || json.Unmarshal(c.Result, &out) != nil {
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
		fmt.Fprintln(a.stdout, line)
	}
}
