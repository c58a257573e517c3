package backups

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// KeyFileHelp is the help of --key-file.
const KeyFileHelp = "file with the recovery key from 'mesh backup key'; use - for standard input"

// TargetFlags holds the flags that give access to a backup target.
type TargetFlags struct{ KeyFile, credentialsFile, region, caFile string }

// AddTo adds the flags to a command.
func (f *TargetFlags) AddTo(command *cobra.Command) {
	flags := command.Flags()
	flags.StringVar(&f.KeyFile, "key-file", "", KeyFileHelp)
	flags.StringVar(&f.credentialsFile, "s3-credentials-file", "", "file with the lines AWS_ACCESS_KEY_ID=KEY and AWS_SECRET_ACCESS_KEY=SECRET")
	flags.StringVar(&f.region, "s3-region", "", "region of the S3 bucket (default: ask the server)")
	flags.StringVar(&f.caFile, "s3-ca", "", "PEM file with the CA of the S3 server (default: the public CAs)")
}

// ReadTargetAccess reads the files that the flags name, except the recovery key.
func ReadTargetAccess(ctx context.Context, a *cli.App, location string, f TargetFlags) (api.BackupTarget, error) {
	target := api.BackupTarget{Location: location, Region: f.region}
	if f.credentialsFile != "" {
		text, err := a.ReadSmallFile(ctx, f.credentialsFile)
		if err == nil {
			target.AccessKey, target.SecretKey, err = external.ParseS3Credentials(string(text))
		}
		if err != nil {
			return target, cli.UsageError("--s3-credentials-file %s: %v", f.credentialsFile, err)
		}
	}
	if f.caFile != "" {
		text, err := a.ReadSmallFile(ctx, f.caFile)
		if err != nil {
			return target, cli.UsageError("--s3-ca: %v", err)
		}
		target.CA = string(text)
	}
	if err := backupstore.CheckTarget(backupstore.Target(target)); err != nil {
		return target, cli.UsageError("%v", err)
	}
	return target, nil
}

// SetBackupTarget sets the backup target and waits for the result.
func SetBackupTarget(ctx context.Context, a *cli.App, client *apiclient.Client, in api.BackupTargetIn) error {
	run, err := api.BackupTargetSet.Do(ctx, AfterScheduledBackups(a, client), in)
	if err == nil {
		_, err = AwaitBackupRun(ctx, a, client, run)
	}
	if err != nil {
		return err
	}
	return cli.PrintCall(ctx, a, client, api.BackupStatusShow, api.None{}, func(status api.BackupStatus) {
		PrintBackupStatus(a, status)
		hasBackups := slices.ContainsFunc(status.Modules, func(m api.ModuleBackups) bool { return m.Count > 0 })
		if hasBackups || status.Next.IsZero() {
			fmt.Fprintln(a.Stderr, "write backups now with: mesh backup run")
		} else {
			fmt.Fprintln(a.Stderr, "the first backups start within a minute; to start them now and wait for them: mesh backup run")
		}
	})
}

// PrintBackupPolicy prints a policy's schedule and retention.
func PrintBackupPolicy(a *cli.App, policy api.BackupPolicy) {
	schedule := "off"
	if policy.Schedule != "" {
		schedule = policy.Schedule + " (" + cmp.Or(policy.TimeZone, "UTC") + ")"
	}
	keep := policy.Keep
	kept := fmt.Sprintf("%d last, %d daily, %d weekly, %d monthly", keep.Last, keep.Daily, keep.Weekly, keep.Monthly)
	if policy.KeepHours != nil && *policy.KeepHours > 0 {
		kept += ", and all for " + cli.Pluralize(*policy.KeepHours, "hour")
	}
	fmt.Fprintf(a.Stdout, "schedule: %s\nkeep:     %s\n", schedule, kept)
	for _, module := range slices.Sorted(maps.Keys(policy.PauseSeconds)) {
		fmt.Fprintf(a.Stdout, "pause:    %s for at most %ds\n", module, policy.PauseSeconds[module])
	}
	if len(policy.Exclude) > 0 {
		fmt.Fprintf(a.Stdout, "exclude:  %s\n", strings.Join(policy.Exclude, ", "))
	}
}

// ReadRecoveryKey reads the recovery key from a file, or from standard input if name is "-".
func ReadRecoveryKey(ctx context.Context, a *cli.App, name string) (backupfile.Key, error) {
	return cli.ReadWithTimeout(ctx, a, "the recovery key", func() (backupfile.Key, error) { return backupfile.ReadKeyFile(name, a.Stdin) })
}
