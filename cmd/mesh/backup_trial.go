package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) backupTrialCommand() *cobra.Command {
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
			return a.withBackups(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.tryBackup(ctx, client, args[0]) })
		},
	}
}

func (a *app) tryBackup(ctx context.Context, client *apiclient.Client, module string) error {
	run, err := api.BackupTrial.Do(ctx, a.afterScheduledBackups(client), api.ModuleRef{Module: module})
	if isMissingMethod(err, api.BackupTrial) {
		return controllerTooOldError("trial restores", "restic check --read-data verifies a module's repository")
	}
	if err != nil {
		return err
	}
	if run, err = a.awaitBackupRun(ctx, client, run); err != nil && run.Skipped {
		err = &exitError{code: exitPartly, message: describeBackupRun(run)}
	}
	return errors.Join(a.printResult(run, func() {
		if run.State != api.RunSucceeded {
			return
		}
		fmt.Fprintf(a.stdout, "backup %s of %s can be restored\n", run.Backup, module)
		if run.Message != "" {
			fmt.Fprintln(a.stderr, "note: "+run.Message)
		}
	}), err)
}

func describeLastTrial(trial *api.BackupRun) string {
	if trial == nil {
		return "-"
	}
	return trial.Ended.UTC().Format(time.DateOnly) + " " + trial.DescribeState()
}
