package main

import (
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
	cmd := &cobra.Command{
		Use:   "restart MODULE[/RESOURCE]",
		Short: "Restart a module's containers and services",
		Long: "Restart a module's containers and services one at a time, node by node. Each must be healthy\n" +
			"before the next is restarted.\n\n" + exitHelp,
		Example: "  mesh restart shop\n  mesh restart shop/server --node n1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				target := a.parseResourceTarget(args[0], node)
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
				return a.restartOnNodes(ctx, client, target, found.Nodes)
			})
		},
	}
	addSingleNodeFlag(cmd, &node, "restart only on this node")
	return cmd
}

// restartOnNodes restarts the target on each node in turn, and stops at the first failure.
func (a *app) restartOnNodes(ctx context.Context, client *apiclient.Client, target api.Target, nodes []api.NodeResources) error {
	all := api.CommandsOut{Commands: []api.Command{}}
	code := exitDone
	for i, n := range nodes {
		target.Node = n.Node
		submitted, err := api.ResourceRestart.Do(ctx, client, target)
		if err != nil {
			return err
		}
		err = a.awaitCommands(ctx, client, submitted, func(c api.Command) {
			all.Commands = append(all.Commands, c)
			if problem := commandError(c); problem != nil {
				code = exitFailed
				if len(c.Result) == 0 {
					a.printError(problem.Error())
				}
			}
			a.printRestartResults(c)
		})
		if err != nil {
			return err
		}
		if code == exitDone {
			continue
		}
		if i > 0 {
			code = exitPartly
		}
		for _, skipped := range nodes[i+1:] {
			a.printError(skipped.Node + " was skipped")
		}
		break
	}
	if a.output == "json" {
		if err := a.printResult(all, nil); err != nil {
			return err
		}
	}
	return silentExit(code)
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
