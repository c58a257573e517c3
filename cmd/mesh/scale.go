package main

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) scaleCommand() *cobra.Command {
	var place api.PlaceIn
	command := &cobra.Command{
		Use:   "scale MODULE REPLICAS",
		Short: "Add or remove replicas of the version that is already deployed",
		Long: "Add or remove replicas of the version that is already deployed. Nothing is built, and no release job\n" +
			"runs. Scaling to 0 is the same as 'mesh stop', and any other number starts a stopped module.\n\n" + exitHelp,
		Example: "  mesh scale shop 5",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			replicas, err := strconv.Atoi(args[1])
			if err != nil || replicas < 0 {
				return usageError("replicas %s: expected a whole number, 0 or more", args[1])
			}
			stopped := replicas == 0
			place.Module, place.Replicas = args[0], &replicas
			in := api.ReleaseIn{Module: args[0], Kind: api.ReleaseScale, Stopped: &stopped, Reason: "scale to " + args[1]}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if !stopped {
					if in.Place, err = api.CompletePlacement(ctx, client, in.Module, &place); err != nil {
						return err
					}
				}
				return a.release(ctx, client, in, "scale "+in.Module+" to "+args[1]+"?", false)
			})
		},
	}
	command.Flags().StringVar(&place.Pool, "pool", "", "pool to scale in; needed only if the module has replicas in several")
	command.Flags().StringVar(&place.Tenant, "tenant", "", "with --pool, the tenant that owns the replicas")
	return command
}

func (a *app) stopCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "stop MODULE",
		Short: "Stop a module on all its nodes, and keep it assigned",
		Long: "Remove a module's containers and services and pause its scheduled jobs, until 'mesh start'. Its nodes,\n" +
			"settings, secrets, volumes and database are kept. Pushes and deploys do not start it.\n\n" +
			"Meanwhile logs, exec, restart and run are refused, and 'mesh job ls' omits its jobs, but 'mesh job\n" +
			"logs' still prints earlier runs. The controller, the catalogue and the registry in use cannot be\n" +
			"stopped.\n\n" + exitHelp,
		Example: "  mesh stop shop",
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.setStopped(cmd, args[0], true) },
	}
}

func (a *app) startCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "start MODULE",
		Short:   "Start the deployed version of a stopped module",
		Example: "  mesh start shop",
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return a.setStopped(cmd, args[0], false) },
	}
}

func (a *app) setStopped(cmd *cobra.Command, module string, stopped bool) error {
	return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		in := api.ReleaseIn{Module: module, Kind: api.ReleaseScale, Stopped: &stopped, Reason: cmd.Name()}
		return a.release(ctx, client, in, cmd.Name()+" "+module+"?", false)
	})
}
