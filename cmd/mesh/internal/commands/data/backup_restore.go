package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func addDestinationFlags(command *cobra.Command, in *api.MoveIn) {
	flags := command.Flags()
	flags.StringVar(&in.To, "to", "", "node that is to run the module and hold its volumes and directories")
	flags.StringVar(&in.From, "from", "", "node of the replica, if the module has several")
	flags.StringVar(&in.Provider, "provider", "", "server that is to hold the module's database, as MODULE@NODE or postgres-cluster")
	flags.BoolVar(&in.DryRun, "dry-run", false, "print the steps, and change nothing")
}

const laterStepHelp = "Exit code 4 means that the data is in place but a later step failed. Follow the printed remedy, and\n" +
	"do not repeat the command."

func backupRestoreCommand(a *cli.App) *cobra.Command {
	var in api.RestoreIn
	var at atFlag
	var keyFile string
	command := &cobra.Command{
		Use:   "restore MODULE [BACKUP] [--to NODE] [--from NODE] [--provider MODULE@NODE]",
		Short: "Replace a module's data with a backup, on the same node or another",
		Long: "Replace a module's volumes, directories and database with a backup, by default the newest. The module\n" +
			"is stopped meanwhile. Its present data goes into a restore point, which can undo the restore for seven days.\n" +
			"Generated secrets return with the data. A module that has been removed is recreated with the backup's version.\n" +
			"With --to, a database whose server is unreachable moves to that node too.\n\n" + atHelp + "\n\n" + laterStepHelp + "\n\n" +
			"To recover the mesh itself, use 'mesh setup --recover'.",
		Example: "  mesh backup restore shop\n  mesh backup restore shop 4xw2k7abcd --only database\n  mesh backup restore shop --to n3\n" +
			"  mesh backup restore shop --at 14:06\n  mesh backup restore shop-staging --from-module shop",
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if in.Module = args[0]; len(args) > 1 {
				in.Backup = args[1]
			}
			if at.isSet() && len(args) > 1 {
				return cli.UsageError("pass either a backup's ID or --at")
			}
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				return restoreData(ctx, a, client, in, at, keyFile)
			})
		},
	}
	addDestinationFlags(command, &in.MoveIn)
	addSecretFlags(command, &in.MoveIn, &keyFile)
	addAtFlag(command, &at, "restore")
	command.Flags().BoolVar(&in.WithVersion, "with-version", false, "also return to the backup's build, settings, config, secrets and domains")
	command.Flags().StringVar(&in.Only, "only", "", "restore only the files or only the database")
	command.Flags().StringVar(&in.FromModule, "from-module", "", "restore a backup of this other module, without its config and secrets")
	command.Flags().BoolVar(&in.WithSecrets, "with-secrets", false, "with --from-module, also copy its generated secrets, which may encrypt its data")
	command.Flags().BoolVar(&in.Partial, "partial", false, "if a PostgreSQL dump does not load whole, restore its rows and list what is left out")
	command.Flags().BoolVar(&in.NoBackup, "no-backup", false, "write no restore point, so the restore cannot be undone")
	return command
}

func restoreData(ctx context.Context, a *cli.App, client *apiclient.Client, in api.RestoreIn, at atFlag, keyFile string) error {
	var listed []api.DataBackup
	var err error
	if at.time.IsZero() {
		in.Backup = cmp.Or(in.Backup, at.text)
		listed, err = listRestorable(ctx, a, client, in)
	} else {
		in.Backup, listed, err = findRestorable(ctx, a, client, in, at)
	}
	if err != nil {
		return err
	}
	dryRun := in.DryRun
	in.DryRun = true
	plan, err := api.BackupRestore.Do(ctx, client, in)
	if err != nil {
		return err
	}
	if err := resealSecrets(a, plan, cmp.Or(in.FromModule, in.Module), keyFile, &in.MoveIn); err != nil {
		return err
	}
	title := "restore " + in.Module
	for _, backup := range listed {
		if backup.ID == plan.Backup {
			title += fmt.Sprintf(" from backup %s of %s", backup.ID, backup.Time.UTC().Format(time.RFC3339))
			plan.Message = strings.TrimSuffix(describeDiscarded(in, backup)+"; "+plan.Message, "; ")
		}
	}
	if in.FromModule != "" {
		title += ", with the data of " + in.FromModule
	}
	in.Backup, in.DryRun = plan.Backup, false
	change := cli.DataChange{Action: title, Name: in.Module, Permanent: in.NoBackup}
	return confirmAndChangeData(ctx, a, client, plan, change, dryRun, func() (api.BackupRun, error) {
		return api.BackupRestore.Do(ctx, backups.AfterScheduledBackups(a, client), in)
	})
}

// describeDiscarded names the writes that a restore removes from the module.
func describeDiscarded(in api.RestoreIn, backup api.DataBackup) string {
	switch {
	case in.FromModule != "":
		return "this discards the data that " + in.Module + " has in place of the copied parts"
	case len(backup.Parts) == 0:
		return "the backup has no data"
	}
	return fmt.Sprintf("this discards the writes to the restored data since %s (%s)", formatLocal(backup.Time), cli.TimeAgo(backup.Time))
}

// findRestorable returns the ID that a time selects, and all backups and restore points. It first reads the target, if there is one.
func findRestorable(ctx context.Context, a *cli.App, client *apiclient.Client, in api.RestoreIn, at atFlag) (id string, all []api.DataBackup, _ error) {
	owner := cmp.Or(in.FromModule, in.Module)
	err := refreshBackups(ctx, a, client, owner)
	if err != nil && !api.HasCode(err, api.CodeConflict) { // without a target, or during another run, the stored list has to do
		return "", nil, err
	}
	id, err = at.find(ctx, a, client, api.BackupFindIn{Module: owner, Only: in.Only})
	if err != nil {
		return "", nil, err
	}
	listed, err := api.BackupList.Do(ctx, client, api.BackupModuleIn{Module: owner})
	all = listed.Backups
	for _, point := range listed.Points {
		all = append(all, point.DataBackup)
	}
	return id, all, err
}

// listRestorable returns the restore point that the request names, or else reads the backups from the target.
func listRestorable(ctx context.Context, a *cli.App, client *apiclient.Client, in api.RestoreIn) ([]api.DataBackup, error) {
	owner := api.BackupModuleIn{Module: cmp.Or(in.FromModule, in.Module)}
	listed, err := api.BackupList.Do(ctx, client, owner)
	if err != nil {
		return nil, err
	}
	for _, point := range listed.Points {
		if point.ID == in.Backup {
			return []api.DataBackup{point.DataBackup}, nil
		}
	}
	err = refreshBackups(ctx, a, client, owner.Module)
	if api.HasCode(err, api.CodeConflict) && len(listed.Points) > 0 { // without a target, the restore's own refusal names a point
		in.DryRun = true
		_, refusal := api.BackupRestore.Do(ctx, client, in)
		return nil, cmp.Or(refusal, err)
	}
	if err != nil {
		return nil, err
	}
	listed, err = api.BackupList.Do(ctx, client, owner)
	return append(listed.Backups, listed.Stale...), err
}

// printUndo names the run's restore point, and describes it if it can be listed.
func printUndo(ctx context.Context, a *cli.App, client *apiclient.Client, run api.BackupRun) {
	listed, _ := api.BackupList.Do(ctx, client, api.BackupModuleIn{Module: run.Module})
	for _, point := range listed.Points {
		if point.ID == run.RestorePoint {
			fmt.Fprintf(a.Stderr, "the replaced data (%s before compression) is kept until %s\n", backups.BackupSize(point.DataBackup), point.Expires.UTC().Format(time.RFC3339))
		}
	}
	undo := "mesh backup restore " + run.Module + " " + run.RestorePoint
	if run.WithVersion {
		undo += " --with-version"
	}
	fmt.Fprintln(a.Stderr, "to undo: "+undo)
}

func moveCommand(a *cli.App) *cobra.Command {
	var in api.MoveIn
	var keyFile string
	command := &cobra.Command{
		Use:   "move MODULE [--to NODE] [--from NODE] [--provider MODULE@NODE]",
		Short: "Move a module to another node together with its data",
		Long: "Stop a module, back it up, restore it on another node and start it there. --to moves the module with\n" +
			"its volumes and directories, and --provider moves its database. The data travels through the backup\n" +
			"target. The original stays on the old node, and the module returns there if the move fails.\n\n" + laterStepHelp,
		Example: "  mesh move wiki --to n3\n  mesh move shop --provider postgres@n3",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				rehearsal := in
				rehearsal.DryRun = true
				plan, err := api.BackupMove.Do(ctx, client, rehearsal)
				if err != nil {
					return err
				}
				if err := resealSecrets(a, plan, in.Module, keyFile, &in); err != nil {
					return err
				}
				return confirmAndChangeData(ctx, a, client, plan, cli.DataChange{Action: "move " + in.Module}, in.DryRun, func() (api.BackupRun, error) {
					return api.BackupMove.Do(ctx, backups.AfterScheduledBackups(a, client), in)
				})
			})
		},
	}
	addDestinationFlags(command, &in)
	addSecretFlags(command, &in, &keyFile)
	return command
}

// confirmAndChangeData prints the plan of a restore or move, asks for confirmation, starts it and prints its result.
func confirmAndChangeData(
	ctx context.Context, a *cli.App, client *apiclient.Client, plan api.BackupRun, change cli.DataChange, dryRun bool, start func() (api.BackupRun, error),
) error {
	printPlan := func() {
		fmt.Fprintln(a.Stdout, change.Action+":")
		for i, step := range plan.Steps {
			fmt.Fprintf(a.Stdout, "  %d. %s\n", i+1, step.Description)
		}
		if plan.Message != "" {
			fmt.Fprintln(a.Stdout, "  warning: "+plan.Message)
		}
	}
	if dryRun {
		return a.PrintResult(plan, printPlan)
	}
	if a.Output != "json" {
		printPlan()
	}
	if err := change.Confirm(ctx, a); err != nil {
		return err
	}
	run, err := start()
	if err != nil {
		return err
	}
	run, err = backups.AwaitBackupRun(ctx, a, client, run)
	if tookEffect := err == nil || run.PartlyFailed(); tookEffect && run.RestorePoint != "" {
		defer printUndo(ctx, a, client, run)
	}
	if run.PartlyFailed() {
		err = &cli.ExitError{Code: cli.ExitPartly, Message: backups.DescribeBackupRun(run), Hints: []string{"do not repeat the " + run.Kind + ": the data is in place"}}
	}
	if err != nil {
		return errors.Join(a.PrintResult(run, func() {}), err)
	}
	return a.PrintResult(run, func() {
		fmt.Fprintln(a.Stdout, backups.DescribeBackupRun(run))
		if run.Kind == api.RunMove {
			fmt.Fprintln(a.Stderr, "the original data is kept on the old node; to delete it, see docs/operations/restore.md#delete-the-original")
		}
	})
}
