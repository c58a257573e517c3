package data

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// readTarget reads the files that the flags name, and validates the target.
func readTarget(ctx context.Context, a *cli.App, location string, f backups.TargetFlags) (target api.BackupTarget, key backupfile.Key, err error) {
	if target, err = backups.ReadTargetAccess(ctx, a, location, f); err != nil {
		return target, key, err
	}
	key, err = requireRecoveryKey(ctx, a, f.KeyFile)
	return target, key, err
}

func requireRecoveryKey(ctx context.Context, a *cli.App, keyFile string) (backupfile.Key, error) {
	if keyFile == "" {
		return backupfile.Key{}, cli.UsageError("--key-file is missing: pass the file that 'mesh backup key' wrote")
	}
	return backups.ReadRecoveryKey(ctx, a, keyFile)
}

func backupTargetCommand(a *cli.App) *cobra.Command {
	var flags backups.TargetFlags
	var node string
	var remove, allowLocal bool
	command := &cobra.Command{
		Use:   "target [DIRECTORY|S3_URL] [--key-file KEY] [--remove]",
		Short: "Set where scheduled backups are stored, and start them",
		Long: "Choose where the modules' data and the mesh itself are backed up, and start an hourly schedule. The\n" +
			"target is an S3 bucket, or a directory that every node with data mounts at the same path. The\n" +
			"passwords of its restic repositories are derived from the recovery key, which is not sent to the mesh.\n\n" +
			"A target has one writer. The command takes it from any other mesh, such as an abandoned recovery.",
		Example: "  mesh backup target /mnt/backups --key-file recovery.key\n" +
			"  mesh backup target https://s3.example.com/backups --key-file recovery.key --s3-credentials-file s3.env\n" +
			"  mesh backup target --remove",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case remove == (len(args) > 0):
				return cli.UsageError("name a directory or an S3 URL, or pass --remove; mesh backup status shows the present target")
			case remove:
				return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error { return removeBackupTarget(ctx, a, client) })
			}
			target, key, err := readTarget(cmd.Context(), a, args[0], flags)
			if err != nil {
				return err
			}
			in := api.BackupTargetIn{Target: target, Secret: key.TargetSecret(), Recipient: key.Recipient(), Node: node, AllowLocal: allowLocal}
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
				return backups.SetBackupTarget(ctx, a, client, in)
			})
		},
	}
	flags.AddTo(command)
	cmdline.AddSingleNodeFlag(command, &node, "node that prepares the target and writes the mesh's own backups (default: a controller's)")
	command.Flags().BoolVar(&remove, "remove", false, "stop all backups; nothing is deleted from the target")
	command.Flags().BoolVar(&allowLocal, "allow-local", false, "do not warn if the directory is on the same disk as a node's data")
	command.MarkFlagsMutuallyExclusive("allow-local", "remove")
	return command
}

func removeBackupTarget(ctx context.Context, a *cli.App, client *apiclient.Client) error {
	if err := a.Confirm(ctx, "stop all backups?"); err != nil {
		return err
	}
	if _, err := api.BackupTargetRemove.Do(ctx, backups.AfterScheduledBackups(a, client), api.None{}); err != nil {
		return err
	}
	return a.PrintDone("the mesh has no backup target; existing backups were not deleted")
}

func backupScheduleCommand(a *cli.App) *cobra.Command {
	given := api.BackupPolicy{KeepHours: new(int)}
	var pauses map[string]string
	command := &cobra.Command{
		Use:   "schedule [CRON|off] [--exclude MODULE]",
		Short: "Set when backups are written, and how many are kept",
		Long: "Change when backups are written, how many are kept, and which modules are skipped. Anything that you\n" +
			"omit stays as it is. A backup is kept if any of the --keep flags selects it.\n\n" +
			"Without a target, --exclude names the modules that get no hourly restore points, and about\n" +
			"whose missing backups mesh doctor does not warn.",
		Example: "  mesh backup schedule '0 */6 * * *' --keep-last 8 --keep-daily 14\n  mesh backup schedule --exclude 'shop-pr-*'\n" +
			"  mesh backup schedule --pause shop=30s",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withBackups(a, cmd, func(ctx context.Context, client *apiclient.Client) error {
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
					return cli.PrintCall(ctx, a, client, api.BackupPolicySet, policy, func(policy api.BackupPolicy) {
						fmt.Fprintln(a.Stdout, "no backup target; modules that need no backup: "+cmp.Or(strings.Join(policy.Exclude, ", "), "none"))
					})
				}
				return cli.PrintCall(ctx, a, client, api.BackupPolicySet, policy, func(policy api.BackupPolicy) { backups.PrintBackupPolicy(a, policy) })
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
			return cli.UsageError("--pause %s=%s: expected whole seconds, such as 30s, or off", module, text)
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
