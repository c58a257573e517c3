package data

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func backupTrialCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "trial MODULE",
		Short: "Check that a module's newest backup can be restored",
		Long: "Restore a module's newest backup into scratch space, load its database dumps and check its SQLite files.\n" +
			"The module and its data are not affected. The schedule does this once a week. For _mesh, the trial\n" +
			"reads each part of the mesh's own backup back from the target, and checks the repository.\n\n" +
			"Exit code 4 means that no fault was found, but a part was skipped, for example for lack of space.",
		Example: "  mesh backup trial shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error { return tryBackup(ctx, a, client, args[0]) })
		},
	}
}

func tryBackup(ctx context.Context, a *cli.App, client *apiclient.Client, module string) error {
	run, err := api.BackupTrial.Do(ctx, backups.AfterScheduledBackups(a, client), api.ModuleRef{Module: module})
	if err != nil {
		return err
	}
	if run, err = backups.AwaitBackupRun(ctx, a, client, run); err != nil && run.Skipped {
		err = &cli.ExitError{Code: cli.ExitPartly, Message: backups.DescribeBackupRun(run)}
	}
	return errors.Join(a.PrintResult(run, func() {
		if run.State != api.RunSucceeded {
			return
		}
		fmt.Fprintf(a.Stdout, "backup %s of %s can be restored\n", run.Backup, module)
		if run.Message != "" {
			fmt.Fprintln(a.Stderr, "note: "+run.Message)
		}
	}), err)
}
