package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const backupPollInterval = 250 * time.Millisecond

// withBackups is like withClient, but has no default timeout, because copying data can take hours.
func (a *app) withBackups(cmd *cobra.Command, fn func(ctx context.Context, client *apiclient.Client) error) error {
	return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if !cmd.Flags().Changed("timeout") {
			ctx = cmd.Context()
		}
		err := fn(ctx, client)
		if route, missing := errorSubject(err, api.ReasonUnknownMethod); missing && strings.HasPrefix(route, "backups/") {
			return controllerTooOldError("backups of modules' data", "mesh backup -o FILE backs up the mesh itself")
		}
		return err
	})
}

// awaitBackupRun prints a run's progress until it has ended, and returns an error if it has failed.
func (a *app) awaitBackupRun(ctx context.Context, client *apiclient.Client, run api.BackupRun) (api.BackupRun, error) {
	printed, waiting := map[int]time.Time{}, ""
	for {
		if run.State == api.RunRunning && run.Message != "" && run.Message != waiting {
			waiting = run.Message
			fmt.Fprintf(a.stderr, "  %s  %s: %s\n", time.Now().Format(time.TimeOnly), run.Module, waiting)
		}
		for i, step := range run.Steps {
			first, started := printed[i].IsZero(), step.State != api.StepPending && step.State != api.StepSkipped
			if started && (first || (step.State == api.StepRunning && time.Since(printed[i]) > stillRunningInterval)) {
				printed[i] = time.Now()
				fmt.Fprintf(a.stderr, "  %s  %s: %s\n", printed[i].Format(time.TimeOnly), run.Module, step.Description)
			}
		}
		switch run.State {
		case api.RunSucceeded:
			return run, nil
		case api.RunFailed:
			return run, &exitError{code: exitFailed, message: describeBackupRun(run)}
		}
		backoff.Sleep(ctx, backupPollInterval)
		err := a.retryWhileUnavailable(ctx, func() error {
			next, err := api.BackupRunShow.Do(ctx, client, api.BackupRunRef{Module: run.Module, ID: run.ID})
			if err == nil {
				run = next
			}
			return err
		})
		if err != nil {
			fmt.Fprintf(a.stderr, "the %s continues; mesh backup status shows it, and mesh backup cancel %s cancels it\n", run.Kind, run.Module)
			return run, err
		}
	}
}

func describeBackupRun(run api.BackupRun) string {
	subject := run.Kind + " of " + run.Module
	if run.Kind == api.RunTarget {
		subject = "setting the target"
	}
	return strings.TrimSuffix(fmt.Sprintf("%s %s: %s", subject, run.DescribeState(), run.Message), ": ")
}

func (a *app) backupRunCommand() *cobra.Command {
	var allowEmpty bool
	command := &cobra.Command{
		Use:     "run [MODULE]",
		Short:   "Back up a module's data now, or everything that the schedule covers",
		Example: "  mesh backup run\n  mesh backup run shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withBackups(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return a.runBackups(ctx, client, api.BackupModuleIn{Module: strings.Join(args, ""), AllowEmpty: allowEmpty})
			})
		},
	}
	command.Flags().BoolVar(&allowEmpty, "allow-empty", false, "accept that a volume or directory has become empty, and let its last full backup expire")
	return command
}

func (a *app) runBackups(ctx context.Context, client *apiclient.Client, in api.BackupModuleIn) error {
	out, err := api.BackupStart.Do(ctx, a.afterScheduledBackups(client), in)
	if err != nil {
		return err
	}
	var failures []string
	for i, run := range out.Runs {
		switch out.Runs[i], err = a.awaitBackupRun(ctx, client, run); {
		case out.Runs[i].State == api.RunFailed:
			failures = append(failures, err.Error())
		case err != nil:
			return err
		}
	}
	err = a.printResult(out, func() {
		for _, run := range out.Runs {
			if run.State == api.RunSucceeded {
				a.printWrittenBackup(run)
			}
		}
	})
	if len(failures) == 0 {
		return err
	}
	failed := &exitError{code: exitFailed, message: strings.Join(failures, "; ")}
	if len(failures) < len(out.Runs) {
		failed.code = exitPartly
	}
	return errors.Join(err, failed)
}

func (a *app) printWrittenBackup(run api.BackupRun) {
	fmt.Fprintf(a.stdout, "wrote backup %s of %s\n", run.Backup, run.Module)
	if run.PausedMillis > 0 {
		fmt.Fprintf(a.stderr, "%s was paused for %s\n", run.Module, time.Duration(run.PausedMillis)*time.Millisecond)
	}
	if run.Message != "" {
		fmt.Fprintln(a.stderr, "warning: "+run.Message)
	}
}

func (a *app) backupCancelCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cancel MODULE",
		Short: "Cancel a module's backup, restore or move",
		Long: "Cancel a module's backup, restore or move, and undo its changes. Once the module is being started on the\n" +
			"new data, it is too late: the command then waits for the result.",
		Example: "  mesh backup cancel shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withBackups(cmd, func(ctx context.Context, client *apiclient.Client) error {
				run, err := api.BackupCancel.Do(ctx, client, api.BackupModuleIn{Module: args[0]})
				if err == nil {
					run, err = a.awaitBackupRun(ctx, client, run)
				}
				if err != nil && run.State != api.RunFailed {
					return err
				}
				return a.printResult(run, func() { fmt.Fprintln(a.stdout, describeBackupRun(run)) })
			})
		},
	}
}

func (a *app) backupStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Short:   "Show the target, the schedule and each module's last backup",
		Example: "  mesh backup status",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withBackups(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return printCall(ctx, a, client, api.BackupStatusShow, api.None{}, a.printBackupStatus)
			})
		},
	}
}

func (a *app) printBackupStatus(status api.BackupStatus) {
	if status.Location == "" {
		fmt.Fprintln(a.stdout, "no backup target; choose one with: mesh backup target DIRECTORY|S3_URL --key-file recovery.key")
		return
	}
	fmt.Fprintf(a.stdout, "target:   %s\n", status.Location)
	if status.LocalTo != "" {
		fmt.Fprintf(a.stderr, "warning: the target is on the disk of %s, and would be lost with its data\n", status.LocalTo)
	}
	a.printBackupPolicy(status.Policy)
	if !status.Next.IsZero() {
		fmt.Fprintf(a.stdout, "next:     %s\n", status.Next.UTC().Format(time.RFC3339))
	}
	fmt.Fprintln(a.stdout)
	rows := make([][]string, 0, len(status.Modules))
	for _, m := range status.Modules {
		scheduled, last := "no", "-"
		if m.Scheduled && !status.Next.IsZero() {
			scheduled = "yes"
		}
		if run := m.LastRun; run != nil {
			last = strings.TrimSuffix(run.Kind+" "+run.DescribeState()+": "+cmp.Or(run.Message, runningStep(*run)), ": ")
		}
		rows = append(rows, []string{m.Module, scheduled, strconv.Itoa(m.Count), describeUnsaved(m.Newest), describeLastTrial(m.LastTrial), last})
	}
	printTable(a.stdout, "no modules", []string{"MODULE", "SCHEDULED", "BACKUPS", "WOULD LOSE", "TRIAL", "LAST RUN"}, rows)
}

// describeUnsaved returns the writes that a restore of the newest backup would lack.
func describeUnsaved(newest time.Time) string {
	if newest.IsZero() {
		return "everything"
	}
	return "writes since " + timeAgo(newest)
}

func runningStep(run api.BackupRun) string {
	for _, step := range run.Steps {
		if step.State == api.StepRunning {
			return step.Description
		}
	}
	return ""
}

// refreshBackups has a node read a module's backups from the target.
func (a *app) refreshBackups(ctx context.Context, client *apiclient.Client, module string) error {
	run, err := api.BackupScan.Do(ctx, a.afterScheduledBackups(client), api.BackupModuleIn{Module: module})
	if err == nil {
		_, err = a.awaitBackupRun(ctx, client, run)
	}
	return err
}

func (a *app) listDataBackups(cmd *cobra.Command, module string, refresh, all bool) error {
	return a.withBackups(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if refresh {
			if err := a.refreshBackups(ctx, client, module); err != nil {
				return err
			}
		}
		return printCall(ctx, a, client, api.BackupList, api.BackupModuleIn{Module: module}, func(out api.DataBackups) { a.printDataBackups(out, all) })
	})
}

func (a *app) printDataBackups(out api.DataBackups, all bool) {
	var rows [][]string
	for _, backup := range out.Backups {
		rows = append(rows, backupRow(backup, out.Versions[backup.ID], ""))
	}
	var hidden int
	for _, point := range out.Points {
		if point.Ignored && !all {
			hidden++
			continue
		}
		rows = append(rows, backupRow(point.DataBackup, out.Versions[point.ID], fmt.Sprintf(" (restore point %s, until %s)", point.Reason, point.Expires.UTC().Format(time.DateOnly))))
	}
	printTable(a.stdout, "no backups", []string{"BACKUP", "WRITTEN", "SIZE", "CONTENTS"}, rows)
	if hidden > 0 {
		fmt.Fprintf(a.stdout, "restore points of ignored files: %d; --all lists them\n", hidden)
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
	return []string{backup.ID, backup.Time.UTC().Format(time.RFC3339), backupSize(backup), strings.Join(parts, ", ") + note}
}

func backupSize(backup api.DataBackup) string {
	var size int64
	for _, part := range backup.Parts {
		size += part.Bytes
	}
	return formatBytes(size)
}
