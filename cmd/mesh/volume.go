package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) volumeCommand() *cobra.Command {
	command := &cobra.Command{Use: "volume", Short: "Manage the volumes that hold modules' persistent data"}
	command.AddCommand(a.volumeListCommand(), a.volumeAddCommand(), a.volumeDiscardCommand(), a.volumeRenameCommand(), a.volumeCreateCommand(), a.volumeRemoveCommand())
	return command
}

func (a *app) volumeListCommand() *cobra.Command {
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
			return callAndPrint(a, cmd, api.VolumeList, in, a.printVolumes)
		},
	}
	addSingleNodeFlag(command, &in.Node, "list only the volumes on this node")
	return command
}

func (a *app) printVolumes(out api.VolumeListOut) {
	rows := make([][]string, 0, len(out.Volumes))
	for _, v := range out.Volumes {
		state := "unused"
		if !v.Superseded.IsZero() {
			state = "superseded " + timeAgo(v.Superseded) + v.LaterUse.Describe()
		} else if v.InUse {
			state = "in use"
		}
		if v.OtherNames != nil {
			state += ", also named " + strings.Join(*v.OtherNames, ", ")
		}
		rows = append(rows, []string{v.Module + "/" + v.Name, v.Node, state, timeAgo(v.Reported), orDash(v.Target), orDash(v.Path)})
	}
	printTable(a.stdout, "no volumes", []string{"VOLUME", "NODE", "STATE", "REPORTED", "IMAGE VOLUME", "PATH"}, rows)
	if len(out.Unknown) > 0 {
		fmt.Fprintf(a.stderr, "note: no volume report from %s: it has not been pushed to, has no container engine, or its host is too old\n", strings.Join(out.Unknown, ", "))
	}
}

func (a *app) volumeRemoveCommand() *cobra.Command {
	var noBackup bool
	var node string
	command := &cobra.Command{
		Use:     "rm MODULE/NAME [--node NODE]",
		Short:   "Save an unused volume to a restore point, and delete it",
		Example: "  mesh volume rm shop/uploads --node n1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			target := a.parseResourceTarget(args[0], node)
			if target.Module == "" || target.Resource == "" {
				return usageError("%q is not MODULE/NAME; mesh volume ls lists the volumes", args[0])
			}
			return a.withBackups(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return a.removeVolume(ctx, client, api.VolumeRemoveIn{Module: target.Module, Name: target.Resource, Node: node, Within: target.Within}, noBackup)
			})
		},
	}
	addSingleNodeFlag(command, &node, "node to delete the volume from; required if the volume exists on several nodes")
	addNoBackupFlag(command, &noBackup)
	return command
}

func (a *app) removeVolume(ctx context.Context, client *apiclient.Client, in api.VolumeRemoveIn, noBackup bool) (err error) {
	if in.Node == "" {
		if in.Node, err = findNodeWithVolume(ctx, client, in.Module, in.Name); err != nil {
			return err
		}
	}
	volume := fmt.Sprintf("volume %s/%s on %s", in.Module, in.Name, in.Node)
	deletion := dataChange{action: "delete " + volume, name: in.Module, permanent: noBackup}
	if err := deletion.confirm(ctx, a); err != nil {
		return err
	}
	if !noBackup {
		run, err := api.VolumeRemoveWithBackup.Do(ctx, a.afterScheduledBackups(client), in)
		if isMissingMethod(err, api.VolumeRemoveWithBackup) {
			return errNoRestorePoints
		}
		if err != nil {
			return err
		}
		if err := a.awaitDeletion(ctx, client, run); err != nil {
			return err
		}
		return a.printDone("deleted %s", volume)
	}
	submitted, err := api.VolumeRemove.Do(ctx, client, in)
	if err != nil {
		return err
	}
	var failure error
	if err := a.awaitCommands(ctx, client, submitted, func(c api.Command) { failure = commandError(c) }); err != nil {
		return err
	}
	if failure != nil {
		return failure
	}
	return a.printDone("deleted %s", volume)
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
		return "", &exitError{code: exitFailed, message: "there is no volume " + module + "/" + name, hints: []string{"mesh volume ls"}}
	case 1:
		return nodes[0], nil
	}
	return "", usageError("volume %s/%s exists on %s; choose one with --node", module, name, strings.Join(nodes, ", "))
}

// addRelocateFlag adds --relocate-stateful, which is required to move a stateful module.
func addRelocateFlag(command *cobra.Command, value *bool) {
	command.Flags().BoolVar(value, "relocate-stateful", false,
		"allow modules with persistent data to move to another node, where they start WITHOUT that data")
}
