package data

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// awaitDeletion also prints the restore point of a run that has failed, because it may have deleted part of the data.
func awaitDeletion(ctx context.Context, a *cli.App, client *apiclient.Client, run api.BackupRun) error {
	_, err := backups.AwaitBackupRun(ctx, a, client, run)
	backups.PrintDeletedPoints(ctx, a, client, api.BackupRunRef{Module: run.Module, ID: run.ID})
	return err
}

func saveAndDropDatabases(ctx context.Context, a *cli.App, client *apiclient.Client, in api.DatabaseDropIn, noBackup bool) (api.DatabaseDropOut, error) {
	if noBackup {
		return api.DatabaseDrop.Do(ctx, client, in)
	}
	out, err := api.DatabaseDropWithBackup.Do(ctx, backups.AfterScheduledBackups(a, client), in)
	if err != nil {
		return out.DatabaseDropOut, err
	}
	if out.Run != nil {
		err = awaitDeletion(ctx, a, client, *out.Run)
	}
	return out.DatabaseDropOut, err
}

func backupEraseCommand(a *cli.App) *cobra.Command {
	return a.AcceptConfirmFlag(&cobra.Command{
		Use:   "erase MODULE [POINT]",
		Short: "Delete a module's restore points before they expire",
		Long: "Delete all restore points of a module, also of one that was removed, or only the named one. The steps\n" +
			"that wrote them can then no longer be undone. Backups at the target stay.",
		Example: "  mesh backup erase shop\n  mesh backup erase shop 4xw2k7abcd",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 && args[1] == "" { // an unset shell variable must not select all
				return cli.UsageError("the restore point's ID is empty; mesh backup ls %s lists them", args[0])
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return erasePoints(ctx, a, client, api.BackupEraseIn{Module: args[0], Point: strings.Join(args[1:], "")})
			})
		},
	})
}

func erasePoints(ctx context.Context, a *cli.App, client *apiclient.Client, in api.BackupEraseIn) error {
	rehearsal := in
	rehearsal.DryRun = true
	plan, err := api.BackupErase.Do(ctx, client, rehearsal)
	if err != nil {
		return err
	}
	if a.Output != "json" {
		printDataBackups(a, api.DataBackups{Points: plan.Points}, true)
	}
	deletion := cli.DataChange{Action: "delete these restore points", Name: in.Module, Permanent: true}
	if err := deletion.Confirm(ctx, a); err != nil {
		return err
	}
	return cli.PrintCall(ctx, a, client, api.BackupErase, in, func(out api.BackupEraseOut) {
		for _, point := range out.Points {
			fmt.Fprintf(a.Stdout, "erased restore point %s of %s\n", point.ID, in.Module)
		}
		for _, node := range out.Unreachable {
			fmt.Fprintf(a.Stderr, "warning: %s is unreachable, and deletes its part when it returns\n", node)
		}
	})
}
