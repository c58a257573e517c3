// Package deploys starts a deploy, uploads the working directory for it, and follows it to its result.
package deploys

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// DeployOptions holds the flags of `mesh deploy`.
type DeployOptions struct {
	Command                                                   string // repeats the request, for hints
	Request                                                   api.DeployIn
	NoBuild, KeepBuild, Logs, Detach, Follow, Cancel, Replace bool
	BackupTimeout, Soak                                       time.Duration
}

// Check refuses flags that contradict each other, and completes the request.
func (o *DeployOptions) Check(cmd *cobra.Command) (err error) {
	in := &o.Request
	if in.SoakSeconds, err = releases.SoakSeconds(cmd, o.Soak); err != nil {
		return err
	}
	exclusive := slices.DeleteFunc([]string{"commit", "no-build", "keep-build", "reapply", "replace", "follow", "cancel"}, func(name string) bool {
		if name == "replace" && cmd.Flags().Changed("commit") { // the commit may be uploaded from this directory
			return true
		}
		return !cmd.Flags().Changed(name) || cmd.Flag(name).Value.String() == "false"
	})
	in.BackupSeconds = int(o.BackupTimeout / time.Second)
	switch {
	case len(exclusive) > 1:
		return cli.UsageError("--%s cannot be combined with --%s", exclusive[0], exclusive[1])
	case (o.Cancel || o.Follow) && (in.Place != nil || in.Retry || in.Batch != ""):
		return cli.UsageError("--%s cannot be combined with --retry, --batch or placement flags", exclusive[0])
	case (o.Cancel || o.Follow) && in.SoakSeconds != nil:
		return cli.UsageError("--%s cannot be combined with --soak", exclusive[0])
	case cmd.Flags().Changed("backup-timeout") && (in.BackupSeconds < 1 || in.NoBackup):
		return cli.UsageError("--backup-timeout must be at least 1s, and cannot be combined with --no-backup")
	case (o.Cancel || o.Follow) && (in.NoBackup || in.BackupSeconds > 0):
		return cli.UsageError("--%s cannot be combined with --no-backup or --backup-timeout", exclusive[0])
	case in.UpdateImages && (o.Cancel || o.Follow || o.NoBuild || o.KeepBuild):
		return cli.UsageError("--%s cannot be combined with --update-images", exclusive[0])
	case cmd.Flags().Changed("reapply"):
		if in.Reapply < 1 {
			return cli.UsageError("--reapply %d: expected the number that the failed command printed", in.Reapply)
		}
		in.Build = api.DeployedBuild
		in.Retry = true
	case o.NoBuild:
		in.Build = api.LastBuild
	case o.KeepBuild:
		in.Build = api.DeployedBuild
	case cmd.Flags().Changed("commit") && !api.IsCommitHash(in.Commit): // an empty one must not deploy the newest commit
		hash, err := exec.CommandContext(cmd.Context(), "git", "rev-parse", "--verify", "--quiet", "--end-of-options", in.Commit+"^{commit}").Output()
		if err != nil {
			return cli.UsageError("--commit %q: expected a full hash of 40 hex digits, or a revision of the checkout in this directory", in.Commit)
		}
		in.Commit = strings.TrimSpace(string(hash))
	}
	if _, err := (api.ReleaseIn{Batch: in.Batch}).BatchSize(1); err != nil {
		return cli.UsageError("--batch: %v", err)
	}
	return nil
}

// reasonFailedBefore is the [api.Blocked.Reason] of a version that only --retry releases.
const reasonFailedBefore = "RolledBack"

// RepeatCommand returns a command line with the command's own flags that the user gave.
func RepeatCommand(cmd *cobra.Command, module string) string {
	line := cmd.CommandPath() + " " + module
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		if !flag.Changed {
			return
		}
		values := []string{flag.Value.String()}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			if line += " --" + flag.Name; flag.NoOptDefVal == "" || value != flag.NoOptDefVal {
				line += "=" + compose.QuoteGrant(value)
			}
		}
	})
	return line
}

// Deploy starts a deploy and follows it, unless options detach from it.
func Deploy(ctx context.Context, a *cli.App, client *apiclient.Client, options DeployOptions) error {
	in := options.Request
	in.Review = !a.Yes
	if pinned := in.Place != nil && in.Place.At != ""; in.Build == api.NewestBuild && !pinned && in.From == "" {
		uploaded, err := shipDirectory(ctx, a, client, in.Module, options)
		if err != nil {
			return err
		}
		if uploaded.Digest != "" {
			in.Snapshot, in.Commit = uploaded.Digest, ""
		}
	}
	in.Replace = options.Replace && in.Commit != ""
	op, err := operations.StartOperation(ctx, client, api.OperationDeploy, in)
	if err != nil {
		return err
	}
	op, release, err := WatchDeploy(ctx, a, client, op, &DeployWatcher{Detach: options.Detach, Logs: options.Logs})
	if err != nil {
		return err
	}
	if op.Error != nil && op.Plan != nil {
		for i, blocked := range op.Plan.Blocked {
			if blocked.Reason == reasonFailedBefore { // the controller's hint is for a plain deploy, which may release other code
				op.Plan.Blocked[i].Remedy = "change its source or settings, or try it again: " + options.Command + " --retry"
				if op.SetAside != 0 { // ReportDeploy prints the command
					op.Plan.Blocked[i].Remedy = ""
				}
				op.Error = op.Plan.Refusal()
			}
		}
	}
	var unshipped string
	if op.State == api.OperationSucceeded && in.Snapshot == "" && in.Commit == "" && in.From == "" && in.Build != api.DeployedBuild && len(op.Plan.Nodes) > 0 {
		unshipped = unshippedNote(ctx, a, in.Module, op.Plan.Source)
	}
	if unshipped != "" {
		op.Plan.Source = api.Commit{} // the note names it
		defer fmt.Fprintln(a.WithProgressOutput().Stdout, unshipped)
	}
	return ReportDeploy(a, op, release)
}
