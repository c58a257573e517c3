package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/install/external"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
)

const keyFileHelp = "file with the recovery key from 'mesh backup key'; use - for standard input"

// targetFlags holds the flags that give access to a backup target.
type targetFlags struct{ keyFile, credentialsFile, region, caFile string }

func (f *targetFlags) addTo(command *cobra.Command) {
	flags := command.Flags()
	flags.StringVar(&f.keyFile, "key-file", "", keyFileHelp)
	flags.StringVar(&f.credentialsFile, "s3-credentials-file", "", "file with the lines AWS_ACCESS_KEY_ID=KEY and AWS_SECRET_ACCESS_KEY=SECRET")
	flags.StringVar(&f.region, "s3-region", "", "region of the S3 bucket (default: ask the server)")
	flags.StringVar(&f.caFile, "s3-ca", "", "PEM file with the CA of the S3 server (default: the public CAs)")
}

// readTarget reads the files that the flags name, and validates the target.
func (a *app) readTarget(ctx context.Context, location string, f targetFlags) (target api.BackupTarget, key archive.Key, err error) {
	if target, err = a.readTargetAccess(ctx, location, f); err != nil {
		return target, key, err
	}
	key, err = a.requireRecoveryKey(ctx, f.keyFile)
	return target, key, err
}

// readTargetAccess is like readTarget, without the recovery key.
func (a *app) readTargetAccess(ctx context.Context, location string, f targetFlags) (api.BackupTarget, error) {
	target := api.BackupTarget{Location: location, Region: f.region}
	if f.credentialsFile != "" {
		text, err := a.readSmallFile(ctx, f.credentialsFile)
		if err == nil {
			target.AccessKey, target.SecretKey, err = external.ParseS3Credentials(string(text))
		}
		if err != nil {
			return target, usageError("--s3-credentials-file %s: %v", f.credentialsFile, err)
		}
	}
	if f.caFile != "" {
		text, err := a.readSmallFile(ctx, f.caFile)
		if err != nil {
			return target, usageError("--s3-ca: %v", err)
		}
		target.CA = string(text)
	}
	if err := backupstore.CheckTarget(backupstore.Target(target)); err != nil {
		return target, usageError("%v", err)
	}
	return target, nil
}

func (a *app) readSmallFile(ctx context.Context, name string) ([]byte, error) {
	const limit = 64 << 10
	return readWithTimeout(ctx, a, name, func() ([]byte, error) {
		file, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer file.Close()
		text, err := io.ReadAll(io.LimitReader(file, limit+1))
		if len(text) > limit {
			return nil, fmt.Errorf("%s is larger than %d KiB", name, limit>>10)
		}
		return text, err
	})
}

func (a *app) requireRecoveryKey(ctx context.Context, keyFile string) (archive.Key, error) {
	if keyFile == "" {
		return archive.Key{}, usageError("--key-file is missing: pass the file that 'mesh backup key' wrote")
	}
	return a.readRecoveryKey(ctx, keyFile)
}

func (a *app) backupTargetCommand() *cobra.Command {
	var flags targetFlags
	var node string
	var remove, allowLocal bool
	command := &cobra.Command{
		Use:   "target [DIRECTORY|S3_URL] [--key-file KEY] [--remove]",
		Short: "Set where scheduled backups are stored, and start them",
		Long: "Choose where the modules' data and the mesh itself are backed up, and start an hourly schedule. The\n" +
			"target is an S3 bucket, or a directory that every node with data mounts at the same path. The\n" +
			"passwords of its restic repositories are derived from the recovery key, which is not sent to the mesh.",
		Example: "  mesh backup target /mnt/backups --key-file recovery.key\n" +
			"  mesh backup target https://s3.example.com/backups --key-file recovery.key --s3-credentials-file s3.env\n" +
			"  mesh backup target --remove",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case remove == (len(args) > 0):
				return usageError("name a directory or an S3 URL, or pass --remove; mesh backup status shows the present target")
			case remove:
				return a.withBackups(cmd, a.removeBackupTarget)
			}
			target, key, err := a.readTarget(cmd.Context(), args[0], flags)
			if err != nil {
				return err
			}
			in := api.BackupTargetIn{Target: target, Secret: key.TargetSecret(), Recipient: key.Recipient(), Node: node, AllowLocal: allowLocal}
			return a.withBackups(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.setBackupTarget(ctx, client, in) })
		},
	}
	flags.addTo(command)
	addSingleNodeFlag(command, &node, "node that prepares the target and writes the mesh's own backups (default: a controller's)")
	command.Flags().BoolVar(&remove, "remove", false, "stop all backups; nothing is deleted from the target")
	command.Flags().BoolVar(&allowLocal, "allow-local", false, "do not warn if the directory is on the same disk as a node's data")
	command.MarkFlagsMutuallyExclusive("allow-local", "remove")
	return command
}

func (a *app) setBackupTarget(ctx context.Context, client *apiclient.Client, in api.BackupTargetIn) error {
	run, err := api.BackupTargetSet.Do(ctx, a.afterScheduledBackups(client), in)
	if err == nil {
		_, err = a.awaitBackupRun(ctx, client, run)
	}
	if err != nil {
		return err
	}
	return printCall(ctx, a, client, api.BackupStatusShow, api.None{}, func(status api.BackupStatus) {
		a.printBackupStatus(status)
		hasBackups := slices.ContainsFunc(status.Modules, func(m api.ModuleBackups) bool { return m.Count > 0 })
		if hasBackups || status.Next.IsZero() {
			fmt.Fprintln(a.stderr, "write backups now with: mesh backup run")
		} else {
			fmt.Fprintln(a.stderr, "the first backups start within a minute; to start them now and wait for them: mesh backup run")
		}
	})
}

func (a *app) removeBackupTarget(ctx context.Context, client *apiclient.Client) error {
	if err := a.confirm(ctx, "stop all backups?"); err != nil {
		return err
	}
	if _, err := api.BackupTargetRemove.Do(ctx, a.afterScheduledBackups(client), api.None{}); err != nil {
		return err
	}
	return a.printDone("the mesh has no backup target; existing backups were not deleted")
}

func (a *app) backupScheduleCommand() *cobra.Command {
	given := api.BackupPolicy{KeepHours: new(int)}
	var pauses map[string]string
	command := &cobra.Command{
		Use:   "schedule [CRON|off] [--exclude MODULE]",
		Short: "Set when backups are written, and how many are kept",
		Long: "Change when backups are written, how many are kept, and which modules are skipped. Anything that you\n" +
			"omit stays as it is. A backup is kept if any of the --keep flags selects it.\n\n" +
			"Without a target, --exclude names the modules about whose missing backups mesh doctor does not warn.",
		Example: "  mesh backup schedule '0 */6 * * *' --keep-last 8 --keep-daily 14\n  mesh backup schedule --exclude 'shop-pr-*'\n" +
			"  mesh backup schedule --pause shop=30s",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withBackups(cmd, func(ctx context.Context, client *apiclient.Client) error {
				status, err := api.BackupStatusShow.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				policy := mergeBackupPolicy(cmd, args, status.Policy, given)
				if err := setBackupPauses(&policy, pauses); err != nil {
					return err
				}
				if status.Location == "" {
					policy.Keep.Last = cmp.Or(policy.Keep.Last, 1) // so that the controller reports the missing target instead
					return printCall(ctx, a, client, api.BackupPolicySet, policy, func(policy api.BackupPolicy) {
						fmt.Fprintln(a.stdout, "no backup target; modules that need no backup: "+cmp.Or(strings.Join(policy.Exclude, ", "), "none"))
					})
				}
				return printCall(ctx, a, client, api.BackupPolicySet, policy, a.printBackupPolicy)
			})
		},
	}
	flags := command.Flags()
	flags.StringVar(&given.TimeZone, "time-zone", "", "time zone of the schedule, such as Europe/Paris; initially UTC")
	flags.IntVar(&given.Keep.Last, "keep-last", 0, "number of newest backups to keep; initially 3")
	flags.IntVar(given.KeepHours, "keep-hours", 0, "number of hours for which all of a module's backups are kept; initially 48")
	flags.IntVar(&given.Keep.Daily, "keep-daily", 0, "number of days whose last backup is kept; initially 7")
	flags.IntVar(&given.Keep.Weekly, "keep-weekly", 0, "number of weeks whose last backup is kept; initially 4")
	flags.IntVar(&given.Keep.Monthly, "keep-monthly", 0, "number of months whose last backup is kept; initially 6")
	flags.StringSliceVar(&given.Exclude, "exclude", nil, "modules to skip, in whose names * matches any text; replaces the list, and --exclude= empties it")
	flags.StringToStringVar(&pauses, "pause", nil, "how long a backup may pause a module, as `MODULE=DURATION` or MODULE=off; initially 10s")
	return command
}

func setBackupPauses(policy *api.BackupPolicy, pauses map[string]string) error {
	for module, text := range pauses {
		if text == "off" {
			text = "0"
		}
		limit, err := time.ParseDuration(text)
		if valid := err == nil && limit%time.Second == 0; !valid {
			return usageError("--pause %s=%s: expected whole seconds, such as 30s, or off", module, text)
		}
		if policy.PauseSeconds == nil {
			policy.PauseSeconds = map[string]int{}
		}
		policy.PauseSeconds[module] = int(limit / time.Second)
	}
	return nil
}

// mergeBackupPolicy applies the arguments and the flags that were given.
func mergeBackupPolicy(cmd *cobra.Command, args []string, policy, given api.BackupPolicy) api.BackupPolicy {
	if len(args) > 0 {
		if policy.Schedule = args[0]; args[0] == "off" {
			policy.Schedule = ""
		}
	}
	for flag, apply := range map[string]func(){
		"time-zone":    func() { policy.TimeZone = given.TimeZone },
		"keep-last":    func() { policy.Keep.Last = given.Keep.Last },
		"keep-hours":   func() { policy.KeepHours = given.KeepHours },
		"keep-daily":   func() { policy.Keep.Daily = given.Keep.Daily },
		"keep-weekly":  func() { policy.Keep.Weekly = given.Keep.Weekly },
		"keep-monthly": func() { policy.Keep.Monthly = given.Keep.Monthly },
		"exclude":      func() { policy.Exclude = given.Exclude },
	} {
		if cmd.Flags().Changed(flag) {
			apply()
		}
	}
	return policy
}

func (a *app) printBackupPolicy(policy api.BackupPolicy) {
	schedule := "off"
	if policy.Schedule != "" {
		schedule = policy.Schedule + " (" + cmp.Or(policy.TimeZone, "UTC") + ")"
	}
	keep := policy.Keep
	kept := fmt.Sprintf("%d last, %d daily, %d weekly, %d monthly", keep.Last, keep.Daily, keep.Weekly, keep.Monthly)
	if policy.KeepHours != nil && *policy.KeepHours > 0 {
		kept += ", and all for " + pluralize(*policy.KeepHours, "hour")
	}
	fmt.Fprintf(a.stdout, "schedule: %s\nkeep:     %s\n", schedule, kept)
	for _, module := range slices.Sorted(maps.Keys(policy.PauseSeconds)) {
		fmt.Fprintf(a.stdout, "pause:    %s for at most %ds\n", module, policy.PauseSeconds[module])
	}
	if len(policy.Exclude) > 0 {
		fmt.Fprintf(a.stdout, "exclude:  %s\n", strings.Join(policy.Exclude, ", "))
	}
}
