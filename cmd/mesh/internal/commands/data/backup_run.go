package data

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// withBackups is like WithClient, but has no default timeout, because copying data can take hours.
func withBackups(a *cli.App, cmd *cobra.Command, fn func(ctx context.Context, client *apiclient.Client) error) error {
	return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if !cmd.Flags().Changed("timeout") {
			ctx = cmd.Context()
		}
		return fn(ctx, client)
	})
}

func backupRunCommand(a *cli.App) *cobra.Command {
	var allowEmpty bool
	command := &cobra.Command{
		Use:   "run [MODULE]",
		Short: "Back up a module's data now, or everything that the schedule covers",
		Long: "Back up a module's data now, or everything that the schedule covers. Without a backup target, it writes\n" +
			"restore points, which stay on the nodes that have the data.",
		Example: "  mesh backup run\n  mesh backup run shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				return backups.RunBackups(ctx, a, client, api.BackupModuleIn{Module: strings.Join(args, ""), AllowEmpty: allowEmpty})
			})
		},
	}
	command.Flags().BoolVar(&allowEmpty, "allow-empty", false, "accept that a volume or directory has become empty, and let its last full backup expire")
	return command
}

func backupCancelCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "cancel MODULE",
		Short: "Cancel a module's backup, restore or move",
		Long: "Cancel a module's backup, restore or move, and undo its changes. Once the module is being started on the\n" +
			"new data, it is too late: the command then waits for the result.",
		Example: "  mesh backup cancel shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				run, err := api.BackupCancel.Do(ctx, client, api.BackupModuleIn{Module: args[0]})
				if err == nil {
					run, err = backups.AwaitBackupRun(ctx, a, client, run)
				}
				if err != nil && run.State != api.RunFailed {
					return err
				}
				return a.PrintResult(run, func() { fmt.Fprintln(a.Stdout, backups.DescribeBackupRun(run)) })
			})
		},
	}
}

func backupStatusCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show the target, the schedule and each module's last backup",
		Example: "  mesh backup status",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				return cli.PrintCall(ctx, a, client, api.BackupStatusShow, api.None{}, func(status api.BackupStatus) { backups.PrintBackupStatus(a, status) })
			})
		},
	}
}

// refreshBackups has a node read a module's backups from the target.
func refreshBackups(ctx context.Context, a *cli.App, client *apiclient.Client, module string) error {
	run, err := api.BackupScan.Do(ctx, backups.AfterScheduledBackups(a, client), api.BackupModuleIn{Module: module})
	if err == nil {
		_, err = backups.AwaitBackupRun(ctx, a, client, run)
	}
	return err
}

func listDataBackups(a *cli.App, cmd *cobra.Command, module string, refresh, all bool) error {
	return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
		if refresh {
			if err := refreshBackups(ctx, a, client, module); err != nil {
				return err
			}
		}
		return cli.PrintCall(ctx, a, client, api.BackupList, api.BackupModuleIn{Module: module}, func(out api.DataBackups) { printDataBackups(a, out, all) })
	})
}

func printDataBackups(a *cli.App, out api.DataBackups, all bool) {
	var rows [][]string
	for _, backup := range out.Backups {
		rows = append(rows, backupRow(backup, out.Versions[backup.ID], ""))
	}
	for _, backup := range out.Stale {
		rows = append(rows, backupRow(backup, out.Versions[backup.ID], " (stale: written by a mesh that had been replaced)"))
	}
	var hidden int
	for _, point := range out.Points {
		if point.Ignored && !all {
			hidden++
			continue
		}
		rows = append(rows, backupRow(point.DataBackup, out.Versions[point.ID], fmt.Sprintf(" (restore point %s, until %s)", point.Reason, point.Expires.UTC().Format(time.DateOnly))))
	}
	cli.PrintTable(a.Stdout, "no backups", []string{"BACKUP", "WRITTEN", "SIZE", "CONTENTS"}, rows)
	if hidden > 0 {
		fmt.Fprintf(a.Stdout, "restore points of ignored files: %d; --all lists them\n", hidden)
	}
}

func backupRow(backup api.DataBackup, version *api.BackupVersion, note string) []string {
	var parts []string
	for _, part := range backup.Parts {
		text := api.DescribeParts([]api.BackupPart{part}) + " on " + part.Node
		if part.Live != "" {
			text += " (may be inconsistent)"
		}
		parts = append(parts, text)
	}
	if version != nil {
		parts = append(parts, "build "+api.Short(version.Manifest))
		if version.Gaps != "" {
			note += " (" + version.Gaps + ")"
		}
	}
	return []string{backup.ID, backup.Time.UTC().Format(time.RFC3339), backups.BackupSize(backup), strings.Join(parts, ", ") + note}
}
