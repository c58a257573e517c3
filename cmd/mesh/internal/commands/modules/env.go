package modules

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const envRepoUsage = "URL of the environment's repository, if several have an environment of this name"

func envCommand(a *cli.App) *cobra.Command {
	command := &cobra.Command{Use: "env", Short: "Manage the environments and previews that 'mesh repo add' creates"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List environments and previews with their modules",
		Example: "  mesh env ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.EnvironmentList, api.None{}, func(out api.EnvironmentListOut) { views.PrintEnvironments(a, out.Environments) })
		},
	}
	command.AddCommand(list, envAllowCommand(a, true), envAllowCommand(a, false), envRemoveCommand(a))
	return command
}

func envAllowCommand(a *cli.App, allow bool) *cobra.Command {
	verb, short := "deny", "Revoke an environment's permissions; modules that already use them keep running"
	if allow {
		verb, short = "allow", "Allow an environment to use features that can give its branch's authors root on a node"
	}
	var in api.EnvironmentAllowIn
	command := &cobra.Command{
		Use:   verb + " NAME PERMISSION…",
		Short: short,
		Long: short + ".\n\nThe permissions are services, host-paths, host-network, host-ports, devices, capabilities, privileged,\n" +
			"labels, provides, claims, slow-stop and requires:PROVISION. The name 'previews' means all previews of a repository.",
		Example: "  mesh env " + verb + " staging host-paths requires:redis",
		Args:    cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if in.Name = args[0]; allow {
				in.Allow = args[1:]
			} else {
				in.Deny = args[1:]
			}
			return cli.CallAndPrint(a, cmd, api.EnvironmentAllow, in, func(e api.Environment) {
				fmt.Fprintf(a.Stdout, "permissions of %s: %s\n", e.Name, cmp.Or(strings.Join(e.Allow, ", "), "none"))
			})
		},
	}
	command.Flags().StringVar(&in.URL, "repo", "", envRepoUsage)
	return command
}

func envRemoveCommand(a *cli.App) *cobra.Command {
	var in api.EnvironmentRemoveIn
	command := &cobra.Command{
		Use:     "rm NAME [--delete-data]",
		Short:   "Remove an environment, or all previews, and take their modules off all nodes",
		Example: "  mesh env rm staging\n  mesh env rm previews --delete-data",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Name = args[0]
			data := "keep the data"
			if in.DeleteData {
				data = "delete their volumes, databases and secrets"
			} else if in.Name == api.Previews {
				data = "delete their data after the grace period"
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				permanent := in.DeleteData && !a.Yes && !savesEnvironment(in)
				deletion := cli.DataChange{Action: "remove the modules of " + in.Name + " from all nodes, and " + data, Name: in.Name, Permanent: permanent}
				if err := deletion.Confirm(ctx, a); err != nil {
					return err
				}
				return removeEnvironment(ctx, a, client, in)
			})
		},
	}
	command.Flags().StringVar(&in.URL, "repo", "", envRepoUsage)
	command.Flags().BoolVar(&in.DeleteData, "delete-data", false, "also delete volumes, databases and secrets, without a grace period")
	cmdline.AddNoBackupFlag(command, &in.NoBackup)
	return a.AcceptConfirmFlag(command)
}

func removeEnvironment(ctx context.Context, a *cli.App, client *apiclient.Client, in api.EnvironmentRemoveIn) error {
	if _, err := api.EnvironmentRemove.Do(ctx, client, in); err != nil {
		return err
	}
	if in.DeleteData {
		points, err := awaitEnvironmentPoints(ctx, a, client, in.Name)
		if err != nil {
			return err
		}
		for _, point := range points {
			backups.PrintDeletedPoints(ctx, a, client, point)
		}
		if len(points) > 0 {
			return a.PrintDone("removed %s", in.Name)
		}
	}
	return a.PrintDone("removing %s; mesh env ls and mesh status show the progress", in.Name)
}

// savesEnvironment reports whether the controller writes restore points before it deletes an environment's data.
func savesEnvironment(in api.EnvironmentRemoveIn) bool {
	return !in.NoBackup && in.Name != api.Previews && !strings.HasPrefix(in.Name, "preview-")
}

// awaitEnvironmentPoints waits until a removed environment's data is saved and deleted, if it has any to save.
func awaitEnvironmentPoints(ctx context.Context, a *cli.App, client *apiclient.Client, name string) (points []api.BackupRunRef, err error) {
	for lastOutput := (time.Time{}); ; backoff.Sleep(ctx, backups.BackupPollInterval) {
		var listed api.EnvironmentListOut
		err := a.RetryWhileUnavailable(ctx, func() (err error) {
			listed, err = api.EnvironmentList.Do(ctx, client, api.None{})
			return err
		})
		if api.HasCode(err, api.CodeForbidden) { // the removal has started nonetheless
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		i := slices.IndexFunc(listed.Environments, func(e api.Environment) bool { return e.Name == name && len(e.RestorePoints) > 0 })
		if i < 0 {
			return points, nil
		}
		e := listed.Environments[i]
		if e.BackupFailure != "" {
			return nil, &cli.ExitError{Code: cli.ExitPartly, Message: e.BackupFailure, Hints: []string{
				"its modules no longer run, and no data was deleted; repeat the command, or pass --no-backup to delete the data permanently",
			}}
		}
		if points = e.RestorePoints; time.Since(lastOutput) > cli.StillRunningInterval {
			lastOutput = time.Now()
			fmt.Fprintf(a.Stderr, "saving and deleting the data of %s; this needs its nodes, and continues if the command ends\n", name)
		}
	}
}
