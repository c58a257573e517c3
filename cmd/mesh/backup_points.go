package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func addNoBackupFlag(command *cobra.Command, value *bool) {
	command.Flags().BoolVar(value, "no-backup", false, "write no restore point, so the change to the data cannot be undone")
}

var errNoRestorePoints = controllerTooOldError("restore points", "or pass --no-backup to delete the data permanently")

func (a *app) printUndoCommands(commands ...string) {
	for _, command := range commands {
		fmt.Fprintln(a.stderr, "to undo: "+command)
	}
}

// printReleaseUndo says when a restore is needed, because after a failure it could be taken for the next step.
func (a *app) printReleaseUndo(release api.Release) {
	commands := release.UndoCommands()
	if len(commands) > 0 && release.Done() && release.State != api.ReleaseSucceeded {
		fmt.Fprintln(a.stderr, "note: restore the data only if the release has damaged it, because that discards later writes")
	}
	a.printUndoCommands(commands...)
}

// awaitDeletion also prints the restore point of a run that has failed, because it may have deleted part of the data.
func (a *app) awaitDeletion(ctx context.Context, client *apiclient.Client, run api.BackupRun) error {
	_, err := a.awaitBackupRun(ctx, client, run)
	a.printDeletedPoints(ctx, client, api.BackupRunRef{Module: run.Module, ID: run.ID})
	return err
}

func (a *app) saveAndDropDatabases(ctx context.Context, client *apiclient.Client, in api.DatabaseDropIn, noBackup bool) (api.DatabaseDropOut, error) {
	if noBackup {
		return api.DatabaseDrop.Do(ctx, client, in)
	}
	out, err := api.DatabaseDropWithBackup.Do(ctx, a.afterScheduledBackups(client), in)
	if isMissingMethod(err, api.DatabaseDropWithBackup) {
		return out.DatabaseDropOut, errNoRestorePoints
	}
	if err != nil {
		return out.DatabaseDropOut, err
	}
	if out.Run != nil {
		err = a.awaitDeletion(ctx, client, *out.Run)
	}
	return out.DatabaseDropOut, err
}

// printDeletedPoints prints the restore points that a run has written before it deleted data.
func (a *app) printDeletedPoints(ctx context.Context, client *apiclient.Client, run api.BackupRunRef) {
	listed, err := api.BackupList.Do(ctx, client, api.BackupModuleIn{Module: run.Module})
	if api.HasCode(err, api.CodeForbidden) { // it also fails if there are no points
		a.printUndoCommands("mesh backup restore " + run.Module + " " + run.ID)
	}
	for _, point := range listed.Points {
		if !strings.HasPrefix(point.ID, run.ID) {
			continue
		}
		fmt.Fprintf(a.stderr, "a restore point of up to %s keeps the %s until %s\n",
			backupSize(point.DataBackup), api.DescribeParts(point.Parts), point.Expires.UTC().Format(time.RFC3339))
		if point.Leftover && point.Parts[0].Kind == api.PartDatabase {
			fmt.Fprintf(a.stderr, "to switch %s to that data: %s\n", run.Module, point.Undo)
		} else {
			a.printUndoCommands(point.Undo)
		}
	}
}

// savesEnvironment reports whether the controller writes restore points before it deletes an environment's data.
func savesEnvironment(ctx context.Context, client *apiclient.Client, in api.EnvironmentRemoveIn) bool {
	if in.NoBackup || in.Name == api.Previews || strings.HasPrefix(in.Name, "preview-") {
		return false
	}
	_, err := api.BackupErase.Do(ctx, client, api.BackupEraseIn{Module: api.MeshBackups, DryRun: true})
	return !isMissingMethod(err, api.BackupErase)
}

// awaitEnvironmentPoints waits until a removed environment's data is saved and deleted, if it has any to save.
func (a *app) awaitEnvironmentPoints(ctx context.Context, client *apiclient.Client, name string) (points []api.BackupRunRef, err error) {
	for lastOutput := (time.Time{}); ; backoff.Sleep(ctx, backupPollInterval) {
		var listed api.EnvironmentListOut
		err := a.retryWhileUnavailable(ctx, func() (err error) {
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
			return nil, &exitError{code: exitPartly, message: e.BackupFailure, hints: []string{
				"its modules no longer run, and no data was deleted; repeat the command, or pass --no-backup to delete the data permanently",
			}}
		}
		if points = e.RestorePoints; time.Since(lastOutput) > stillRunningInterval {
			lastOutput = time.Now()
			fmt.Fprintf(a.stderr, "saving and deleting the data of %s; this needs its nodes, and continues if the command ends\n", name)
		}
	}
}

func (a *app) backupEraseCommand() *cobra.Command {
	return a.acceptConfirmFlag(&cobra.Command{
		Use:   "erase MODULE [POINT]",
		Short: "Delete a module's restore points before they expire",
		Long: "Delete all restore points of a module, also of one that was removed, or only the named one. The steps\n" +
			"that wrote them can then no longer be undone. Backups at the target stay.",
		Example: "  mesh backup erase shop\n  mesh backup erase shop 4xw2k7abcd",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 && args[1] == "" { // an unset shell variable must not select all
				return usageError("the restore point's ID is empty; mesh backup ls %s lists them", args[0])
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return a.erasePoints(ctx, client, api.BackupEraseIn{Module: args[0], Point: strings.Join(args[1:], "")})
			})
		},
	})
}

func (a *app) erasePoints(ctx context.Context, client *apiclient.Client, in api.BackupEraseIn) error {
	rehearsal := in
	rehearsal.DryRun = true
	plan, err := api.BackupErase.Do(ctx, client, rehearsal)
	if isMissingMethod(err, api.BackupErase) {
		return controllerTooOldError("restore points", "it has none to erase")
	}
	if err != nil {
		return err
	}
	if a.output != "json" {
		a.printDataBackups(api.DataBackups{Points: plan.Points}, true)
	}
	deletion := dataChange{action: "delete these restore points", name: in.Module, permanent: true}
	if err := deletion.confirm(ctx, a); err != nil {
		return err
	}
	return printCall(ctx, a, client, api.BackupErase, in, func(out api.BackupEraseOut) {
		for _, point := range out.Points {
			fmt.Fprintf(a.stdout, "erased restore point %s of %s\n", point.ID, in.Module)
		}
		for _, node := range out.Unreachable {
			fmt.Fprintf(a.stderr, "warning: %s is unreachable, and deletes its part when it returns\n", node)
		}
	})
}
