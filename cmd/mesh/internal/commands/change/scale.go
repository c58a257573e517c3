package change

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func scaleCommand(a *cli.App) *cobra.Command {
	var place api.PlaceIn
	var shareVolumes bool
	command := &cobra.Command{
		Use:   "scale MODULE (CONTAINER=COUNT… | REPLICAS)",
		Short: "Change the number of processes or replicas of the deployed version",
		Long: "Change the number of processes or replicas of the deployed version. Nothing is built, and no release\n" +
			"job runs.\n\n" +
			"CONTAINER=COUNT runs that many copies of a container on each of the module's nodes. The ingress\n" +
			"balances requests between them, and deploys replace them one at a time. 'web' also names the only\n" +
			"container with a route.\n\n" +
			"REPLICAS is the number of nodes that run the module. 0 is the same as 'mesh stop', and any other\n" +
			"number starts a stopped module.\n\n" + cli.ExitHelp,
		Example: "  mesh scale shop web=3 worker=2\n  mesh scale shop 5",
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) > 0 && cmdline.IsAssignment(args[0]):
				return errors.New("missing argument: name the module before the counts")
			case len(args) > 1 && cmdline.IsAssignment(args[1]):
				return nil
			}
			return cobra.ExactArgs(2)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			setsCounts := cmdline.IsAssignment(args[1])
			switch {
			case setsCounts && (place.Pool != "" || place.Tenant != ""):
				return cli.UsageError("--pool and --tenant apply to replicas; a container has the same count on all nodes")
			case setsCounts:
				return scaleContainers(a, cmd, args[0], args[1:], shareVolumes)
			case shareVolumes:
				return cli.UsageError("--share-volumes needs CONTAINER=COUNT; replicas on different nodes share no volume")
			}
			replicas, err := strconv.Atoi(args[1])
			if err != nil || replicas < 0 {
				return cli.UsageError("replicas %s: expected a whole number, 0 or more, or CONTAINER=COUNT", args[1])
			}
			stopped := replicas == 0
			place.Module, place.Replicas = args[0], &replicas
			in := api.ReleaseIn{Module: args[0], Kind: api.ReleaseScale, Stopped: &stopped, Reason: "scale to " + args[1]}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if !stopped {
					if in.Place, err = api.CompletePlacement(ctx, client, in.Module, &place); err != nil {
						return err
					}
				}
				return releases.Release(ctx, a, client, in, "scale "+in.Module+" to "+args[1]+"?", false)
			})
		},
	}
	command.Flags().StringVar(&place.Pool, "pool", "", "pool to scale in; needed only if the module has replicas in several")
	command.Flags().StringVar(&place.Tenant, "tenant", "", "with --pool, the tenant that owns the replicas")
	cmdline.AddRelocateFlag(command, &place.RelocateStateful)
	command.Flags().BoolVar(&shareVolumes, "share-volumes", false, "allow the copies of the named containers to write to the same volumes")
	return command
}

func scaleContainers(a *cli.App, cmd *cobra.Command, module string, pairs []string, shareVolumes bool) error {
	wanted := strings.Join(pairs, " ")
	in := api.ReleaseIn{Module: module, Kind: api.ReleaseScale, Counts: map[string]int{}, ShareVolumes: shareVolumes, Reason: "scale to " + wanted}
	for _, pair := range pairs {
		name, number, _ := strings.Cut(pair, "=")
		count, err := strconv.ParseUint(number, 10, 31)
		if err != nil {
			return cli.UsageError("%s: expected CONTAINER=COUNT with a whole number, such as web=3", pair)
		}
		if _, repeated := in.Counts[name]; repeated {
			return cli.UsageError("%s has two counts; name it once", name)
		}
		in.Counts[name] = int(count)
	}
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		return releases.Release(ctx, a, client, in, "scale "+module+" to "+wanted+"?", false)
	})
}

func stopCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "stop MODULE",
		Short: "Stop a module on all its nodes, and keep it assigned",
		Long: "Remove a module's containers and services and pause its scheduled jobs, until 'mesh start'. Its nodes,\n" +
			"settings, secrets, volumes and database are kept. Pushes and deploys do not start it.\n\n" +
			"Meanwhile logs, exec, restart and run are refused, and 'mesh job ls' omits its jobs, but 'mesh job\n" +
			"logs' still prints earlier runs. The controller, the catalogue and the registry in use cannot be\n" +
			"stopped.\n\n" + cli.ExitHelp,
		Example: "  mesh stop shop",
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return setStopped(a, cmd, args[0], true) },
	}
}

func startCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "start MODULE",
		Short:   "Start the deployed version of a stopped module",
		Example: "  mesh start shop",
		Args:    cobra.ExactArgs(1),
		RunE:    func(cmd *cobra.Command, args []string) error { return setStopped(a, cmd, args[0], false) },
	}
}

func setStopped(a *cli.App, cmd *cobra.Command, module string, stopped bool) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		in := api.ReleaseIn{Module: module, Kind: api.ReleaseScale, Stopped: &stopped, Reason: cmd.Name()}
		return releases.Release(ctx, a, client, in, cmd.Name()+" "+module+"?", false)
	})
}
