package data

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func volumeRenameCommand(a *cli.App) *cobra.Command {
	var in api.VolumeRenameIn
	command := &cobra.Command{
		Use:   "rename MODULE/NAME NEW [--node NODE]",
		Short: "Add a name to a volume, so that a release that mounts the new name keeps the data",
		Long: "Add a name to a volume, so that a release that mounts the new name keeps the data. Nothing is copied or\n" +
			"stopped. The old name keeps working, so a rollback gets the same data.\n\n" +
			"The volume for an image's VOLUME is named CONTAINER:/PATH, and a directory of a Compose project ./PATH.",
		Example: "  mesh volume rename notes/pages content\n  mesh volume rename shop/db:/data cache:/data\n  mesh volume rename shop/./data ./storage",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if in.Module, in.Name, err = parseVolume(args[0]); err != nil {
				return err
			}
			in.To = strings.TrimPrefix(args[1], in.Module+"/")
			if err := nameVolume(a, cmd, api.VolumeRename, in); err != nil {
				return err
			}
			return a.PrintDone("volume %s is now also named %s; repeat the command that was held back", args[0], in.To)
		},
	}
	cmdline.AddSingleNodeFlag(command, &in.Node, "rename it only on this node")
	return command
}

func volumeCreateCommand(a *cli.App) *cobra.Command {
	var in api.VolumeCreateIn
	command := &cobra.Command{
		Use:   "create MODULE/NAME [--node NODE]",
		Short: "Create an empty volume, so that a release may start on it and leave another behind",
		Long: "Create an empty volume, so that a release may start on it and leave another behind. The other volume\n" +
			"keeps its data until mesh volume rm. A volume that exists already is not changed.",
		Example: "  mesh volume create notes/content",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if in.Module, in.Name, err = parseVolume(args[0]); err != nil {
				return err
			}
			if err := nameVolume(a, cmd, api.VolumeCreate, in); err != nil {
				return err
			}
			return a.PrintDone("volume %s exists now; repeat the command that was held back", args[0])
		},
	}
	cmdline.AddSingleNodeFlag(command, &in.Node, "create it only on this node, instead of on all that have a volume of the module")
	return command
}

func parseVolume(argument string) (module, name string, _ error) {
	if module, name, _ = strings.Cut(argument, "/"); module == "" || name == "" {
		return "", "", cli.UsageError("%q is not MODULE/NAME; mesh volume ls lists the volumes", argument)
	}
	return module, name, nil
}

// nameVolume repeats a request until the nodes' reports show its effect, because releases are checked against those.
func nameVolume[In any](a *cli.App, cmd *cobra.Command, method api.Call[In, api.CommandsOut], in In) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		for delay := 250 * time.Millisecond; delay < 20*time.Second; delay *= 2 {
			submitted, err := method.Do(ctx, client, in)
			if err != nil {
				return err
			}
			if len(submitted.Commands) == 0 {
				return nil
			}
			var failure error
			err = workload.AwaitCommands(ctx, a, client, submitted, func(c api.Command) { failure = cmp.Or(failure, workload.CommandError(c)) })
			if err := cmp.Or(err, failure); err != nil {
				return err
			}
			if !backoff.Sleep(ctx, delay) {
				return ctx.Err()
			}
		}
		return &cli.ExitError{Code: cli.ExitFailed, Message: "a node has not reported the volume", Hints: []string{"mesh volume ls"}}
	})
}
