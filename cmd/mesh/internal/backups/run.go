// Package backups sets the backup target, follows backup runs and prints restore points.
package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// BackupPollInterval is the time between two checks of a backup run.
const BackupPollInterval = 250 * time.Millisecond

// AwaitBackupRun prints a run's progress until it has ended, and returns an error if it has failed.
func AwaitBackupRun(ctx context.Context, a *cli.App, client *apiclient.Client, run api.BackupRun) (api.BackupRun, error) {
	printed, waiting := map[int]time.Time{}, ""
	for {
		if run.State == api.RunRunning && run.Message != "" && run.Message != waiting {
			waiting = run.Message
			fmt.Fprintf(a.Stderr, "  %s  %s: %s\n", time.Now().Format(time.TimeOnly), run.Module, waiting)
		}
		for i, step := range run.Steps {
			first, started := printed[i].IsZero(), step.State != api.StepPending && step.State != api.StepSkipped
			if started && (first || (step.State == api.StepRunning && time.Since(printed[i]) > cli.StillRunningInterval)) {
				printed[i] = time.Now()
				fmt.Fprintf(a.Stderr, "  %s  %s: %s\n", printed[i].Format(time.TimeOnly), run.Module, step.Description)
			}
		}
		switch run.State {
		case api.RunSucceeded:
			return run, nil
		case api.RunFailed:
			return run, &cli.ExitError{Code: cli.ExitFailed, Message: DescribeBackupRun(run)}
		}
		backoff.Sleep(ctx, BackupPollInterval)
		err := a.RetryWhileUnavailable(ctx, func() error {
			next, err := api.BackupRunShow.Do(ctx, client, api.BackupRunRef{Module: run.Module, ID: run.ID})
			if err == nil {
				run = next
			}
			return err
		})
		if err != nil {
			fmt.Fprintf(a.Stderr, "the %s continues; mesh backup status shows it, and mesh backup cancel %s cancels it\n", run.Kind, run.Module)
			return run, err
		}
	}
}

// DescribeBackupRun returns one line with a run's subject, state and message.
func DescribeBackupRun(run api.BackupRun) string {
	subject := run.Kind + " of " + run.Module
	if run.Kind == api.RunTarget {
		subject = "setting the target"
	}
	return strings.TrimSuffix(fmt.Sprintf("%s %s: %s", subject, run.DescribeState(), run.Message), ": ")
}

// RunBackups starts the requested backups and waits for each.
func RunBackups(ctx context.Context, a *cli.App, client *apiclient.Client, in api.BackupModuleIn) error {
	out, err := api.BackupStart.Do(ctx, AfterScheduledBackups(a, client), in)
	if err != nil {
		return err
	}
	var failures []string
	for i, run := range out.Runs {
		switch out.Runs[i], err = AwaitBackupRun(ctx, a, client, run); {
		case out.Runs[i].State == api.RunFailed:
			failures = append(failures, err.Error())
		case err != nil:
			return err
		}
	}
	err = a.PrintResult(out, func() {
		for _, run := range out.Runs {
			if run.State == api.RunSucceeded && run.Backup != "" { // a module without data gets none
				printWrittenBackup(a, run)
			}
		}
	})
	if len(failures) == 0 {
		return err
	}
	failed := &cli.ExitError{Code: cli.ExitFailed, Message: strings.Join(failures, "; ")}
	if len(failures) < len(out.Runs) {
		failed.Code = cli.ExitPartly
	}
	return errors.Join(err, failed)
}

func printWrittenBackup(a *cli.App, run api.BackupRun) {
	if run.RestorePoint == "" {
		fmt.Fprintf(a.Stdout, "wrote backup %s of %s\n", run.Backup, run.Module)
	} else {
		fmt.Fprintf(a.Stdout, "wrote restore point %s of %s; with no backup target, it stays on the nodes that have the data\n", run.RestorePoint, run.Module)
	}
	if run.PausedMillis > 0 {
		fmt.Fprintf(a.Stderr, "%s was paused for %s\n", run.Module, time.Duration(run.PausedMillis)*time.Millisecond)
	}
	if run.Message != "" {
		fmt.Fprintln(a.Stderr, "warning: "+run.Message)
	}
}

// PrintBackupStatus prints the backup target and the state of the backups.
func PrintBackupStatus(a *cli.App, status api.BackupStatus) {
	if status.Location == "" {
		fmt.Fprintln(a.Stdout, "no backup target, only hourly restore points; choose one with: mesh backup target DIRECTORY|S3_URL --key-file recovery.key")
		return
	}
	fmt.Fprintf(a.Stdout, "target:   %s\n", status.Location)
	if status.Rehearsal {
		fmt.Fprintln(a.Stdout, "this mesh is a rehearsal: it only reads the target, and writes restore points instead")
	}
	if by := status.ReplacedBy; by != nil {
		fmt.Fprintf(a.Stdout, "replaced: another mesh took the target at %s; this one writes only restore points, until mesh backup target takes it back\n",
			by.Since.UTC().Format(time.RFC3339))
	}
	if status.LocalTo != "" {
		fmt.Fprintf(a.Stderr, "warning: the target is on the disk of %s, and would be lost with its data\n", status.LocalTo)
	}
	PrintBackupPolicy(a, status.Policy)
	if !status.Next.IsZero() {
		fmt.Fprintf(a.Stdout, "next:     %s\n", status.Next.UTC().Format(time.RFC3339))
	}
	fmt.Fprintln(a.Stdout)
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
	cli.PrintTable(a.Stdout, "no modules", []string{"MODULE", "SCHEDULED", "BACKUPS", "WOULD LOSE", "TRIAL", "LAST RUN"}, rows)
}

// describeUnsaved returns the writes that a restore of the newest backup would lack.
func describeUnsaved(newest time.Time) string {
	if newest.IsZero() {
		return "everything"
	}
	return "writes since " + cli.TimeAgo(newest)
}

func runningStep(run api.BackupRun) string {
	for _, step := range run.Steps {
		if step.State == api.StepRunning {
			return step.Description
		}
	}
	return ""
}

// BackupSize formats the total size of a backup's parts.
func BackupSize(backup api.DataBackup) string {
	var size int64
	for _, part := range backup.Parts {
		size += part.Bytes
	}
	return cli.FormatBytes(size)
}

func describeLastTrial(trial *api.BackupRun) string {
	if trial == nil {
		return "-"
	}
	return trial.Ended.UTC().Format(time.DateOnly) + " " + trial.DescribeState()
}
