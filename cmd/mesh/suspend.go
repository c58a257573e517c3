package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) repoSuspendCommand(suspended bool) *cobra.Command {
	command := &cobra.Command{
		Use:     "suspend URL",
		Short:   "Stop polling a repository for new commits until it is resumed; its modules are not changed",
		Example: "  mesh repo suspend https://git.example.org/shop.git",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.RepositorySuspend.Do(ctx, client, api.RepositorySuspendIn{URL: args[0], Suspended: suspended}); err != nil {
					return err
				}
				if suspended {
					return a.printDone("%s is suspended: it is not polled, and mesh build --behind skips its modules", args[0])
				}
				return a.printDone("resumed polling %s", args[0])
			})
		},
	}
	if !suspended {
		command.Use, command.Short = "resume URL", "Resume polling a suspended repository"
		command.Example = "  mesh repo resume https://git.example.org/shop.git"
	}
	return command
}

func (a *app) moduleSuspendCommand(suspended bool) *cobra.Command {
	command := &cobra.Command{
		Use:     "suspend MODULE",
		Short:   "Exclude a module from 'mesh build --behind'; it can still be built by name",
		Example: "  mesh module suspend shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.ModuleSuspend.Do(ctx, client, api.ModuleSuspendIn{Module: args[0], Suspended: suspended}); err != nil {
					return err
				}
				if suspended {
					return a.printDone("%s is suspended: mesh build --behind skips it", args[0])
				}
				return a.printDone("%s is resumed: mesh build --behind includes it again", args[0])
			})
		},
	}
	if !suspended {
		command.Use, command.Short = "resume MODULE", "Include a suspended module in 'mesh build --behind' again"
		command.Example = "  mesh module resume shop"
	}
	return command
}

func (a *app) nodeSuspendOrResumeCommand(suspended bool) *cobra.Command {
	in := api.NodeSuspendIn{Suspended: suspended}
	command := &cobra.Command{
		Use:     "suspend NODE [--reason TEXT]",
		Short:   "Suspend pushes to a node; its modules keep running",
		Example: "  mesh node suspend n2 --reason \"investigating an incident\"",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Node = args[0]
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := api.NodeSuspend.Do(ctx, client, in); err != nil {
					return err
				}
				if suspended {
					return a.printDone("%s is suspended: pushes skip it, and its modules keep running", in.Node)
				}
				return a.printDone("resumed pushes to %s; mesh plan %s shows its pending changes", in.Node, in.Node)
			})
		},
	}
	if suspended {
		command.Flags().StringVar(&in.Reason, "reason", "", "why the node is suspended; shown to other operators")
	} else {
		command.Use, command.Short = "resume NODE", "Resume pushes to a suspended node"
		command.Example = "  mesh node resume n2"
	}
	return command
}
