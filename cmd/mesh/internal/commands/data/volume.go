package data

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func volumeCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "volume", Short: "Manage the volumes that hold modules' persistent data"}
	command.AddCommand(volumeListCommand(a), volumeAddCommand(a), volumeDiscardCommand(a), volumeRenameCommand(a), volumeCreateCommand(a), volumeRemoveCommand(a))
	return command
}

func volumeListCommand(a *cli.App) *cobra.Command {
	var in api.VolumeListIn
	command := &cobra.Command{
		Use:     "ls [MODULE]",
		Short:   "List data volumes, including those left on nodes by modules that are no longer assigned",
		Example: "  mesh volume ls shop --node n1",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				in.Module = args[0]
			}
			return cli.CallAndPrint(a, cmd, api.VolumeList, in, func(out api.VolumeListOut) { printVolumes(a, out) })
		},
	}
	cmdline.AddSingleNodeFlag(command, &in.Node, "list only the volumes on this node")
	return command
}

func printVolumes(a *cli.App, out api.VolumeListOut) {
	rows := make([][]string, 0, len(out.Volumes))
	for _, v := range out.Volumes {
		state := "unused"
		if !v.Superseded.IsZero() {
			state = "superseded " + cli.TimeAgo(v.Superseded) + v.LaterUse.Describe()
		} else if v.InUse {
			state = "in use"
		}
		if v.OtherNames != nil {
			state += ", also named " + strings.Join(*v.OtherNames, ", ")
		}
		rows = append(rows, []string{v.Module + "/" + v.Name, v.Node, state, cli.TimeAgo(v.Reported), cli.OrDash(v.Target), cli.OrDash(v.Path)})
	}
	cli.PrintTable(a.Stdout, "no volumes", []string{"VOLUME", "NODE", "STATE", "REPORTED", "IMAGE VOLUME", "PATH"}, rows)
	if len(out.Unknown) > 0 {
		fmt.Fprintf(a.Stderr, "note: no volume report from %s: it has not been pushed to, has no container engine, or its host is too old\n", strings.Join(out.Unknown, ", "))
	}
}

func volumeRemoveCommand(a *cli.App) *cobra.Command {
	var noBackup bool
	var node string
	command := &cobra.Command{
		Use:     "rm MODULE/NAME [--node NODE]",
		Short:   "Save an unused volume to a restore point, and delete it",
		Example: "  mesh volume rm shop/uploads --node n1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			target := workload.ParseResourceTarget(a, args[0], node)
			if target.Module == "" || target.Resource == "" {
				return cli.UsageError("%q is not MODULE/NAME; mesh volume ls lists the volumes", args[0])
			}
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				return removeVolume(ctx, a, client, api.VolumeRemoveIn{Module: target.Module, Name: target.Resource, Node: node, Within: target.Within}, noBackup)
			})
		},
	}
	cmdline.AddSingleNodeFlag(command, &node, "node to delete the volume from; required if the volume exists on several nodes")
	cmdline.AddNoBackupFlag(command, &noBackup)
	return command
}

func removeVolume(ctx context.Context, a *cli.App, client *apiclient.Client, in api.VolumeRemoveIn, noBackup bool) (err error) {
	if in.Node == "" {
		if in.Node, err = findNodeWithVolume(ctx, client, in.Module, in.Name); err != nil {
			return err
		}
	}
	volume := fmt.Sprintf("volume %s/%s on %s", in.Module, in.Name, in.Node)
	deletion := cli.DataChange{Action: "delete " + volume, Name: in.Module, Permanent: noBackup}
	if err := deletion.Confirm(ctx, a); err != nil {
		return err
	}
	if !noBackup {
		run, err := api.VolumeRemoveWithBackup.Do(ctx, backups.AfterScheduledBackups(a, client), in)
		if err != nil {
			return err
		}
		if err := awaitDeletion(ctx, a, client, run); err != nil {
			return err
		}
		return a.PrintDone("deleted %s", volume)
	}
	submitted, err := api.VolumeRemove.Do(ctx, client, in)
	if err != nil {
		return err
	}
	var failure error
	if err := workload.AwaitCommands(ctx, a, client, submitted, func(c api.Command) { failure = workload.CommandError(c) }); err != nil {
		return err
	}
	if failure != nil {
		return failure
	}
	return a.PrintDone("deleted %s", volume)
}

// findNodeWithVolume returns the only node that has the volume.
func findNodeWithVolume(ctx context.Context, client *apiclient.Client, module, name string) (string, error) {
	list, err := api.VolumeList.Do(ctx, client, api.VolumeListIn{Module: module})
	if err != nil {
		return "", err
	}
	var nodes []string
	for _, v := range list.Volumes {
		if v.Name == name {
			nodes = append(nodes, v.Node)
		}
	}
	switch len(nodes) {
	case 0:
		return "", &cli.ExitError{Code: cli.ExitFailed, Message: "there is no volume " + module + "/" + name, Hints: []string{"mesh volume ls"}}
	case 1:
		return nodes[0], nil
	}
	return "", cli.UsageError("volume %s/%s exists on %s; choose one with --node", module, name, strings.Join(nodes, ", "))
}
