package operations

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// CancelChanges cancels a module's unfinished operations and releases, after a confirmation.
func CancelChanges(ctx context.Context, a *cli.App, client *apiclient.Client, changes ModuleChanges, summary string, detach bool) error {
	for _, release := range changes.Releases {
		if release.Kind == api.ReleasePush {
			fmt.Fprintf(a.Stderr, "warning: release %d is a push by %s; cancelling it also drops its changes to other modules\n", release.ID, views.StartedBy(release))
		}
	}
	if err := a.Confirm(ctx, "cancel "+summary+"?"); err != nil {
		return err
	}
	if err := changes.cancel(ctx, client); err != nil {
		return err
	}
	if !detach {
		if err := awaitCancelled(ctx, a, client, changes); err != nil {
			return err
		}
	}
	return a.PrintDone("cancelled %s", summary)
}

// cancel starts with the changes that wait, so that none of them runs meanwhile. It continues after a refusal.
func (c ModuleChanges) cancel(ctx context.Context, client api.Caller) (first error) {
	for _, op := range c.Operations {
		_, err := api.OperationCancel.Do(ctx, client, api.OperationCancelIn{ID: op.ID})
		first = cmp.Or(first, err)
	}
	for _, release := range c.Releases {
		_, err := api.ReleaseCancel.Do(ctx, client, api.ReleaseRef{ID: release.ID})
		if isStepOfRun := c.Run != nil && api.HasCode(err, api.CodeConflict); !isStepOfRun {
			first = cmp.Or(first, err)
		}
	}
	if c.Run != nil {
		_, err := api.BackupCancel.Do(ctx, client, api.BackupModuleIn{Module: c.Run.Module})
		first = cmp.Or(first, err)
	}
	return first
}

// awaitCancelled follows the changes to their end, and prints what they leave behind.
func awaitCancelled(ctx context.Context, a *cli.App, client *apiclient.Client, changes ModuleChanges) (err error) {
	for _, release := range slices.Backward(changes.Releases) {
		if release, err = releases.FollowRelease(ctx, a, client, release); err != nil {
			return err
		}
		fmt.Fprintln(a.Stderr, releases.DescribeRelease(release))
	}
	for _, op := range slices.Backward(changes.Operations) {
		for !op.Done() {
			if op, err = AwaitChange(ctx, a, client, op); err != nil {
				return err
			}
		}
		if op.Error == nil {
			return &cli.ExitError{Code: cli.ExitFailed, Message: op.Name() + " has already finished"}
		}
		fmt.Fprintln(a.Stderr, strings.TrimSpace(op.Error.Message+"\n"+op.Error.Remedy))
	}
	if changes.Run == nil {
		return nil
	}
	run, err := backups.AwaitBackupRun(ctx, a, client, *changes.Run)
	if err != nil && run.State != api.RunFailed {
		return err
	}
	if run.State == api.RunSucceeded || run.DataInPlace {
		return &cli.ExitError{Code: cli.ExitFailed, Message: "too late to cancel: " + backups.DescribeBackupRun(run)}
	}
	fmt.Fprintln(a.Stderr, backups.DescribeBackupRun(run))
	return nil
}

// CancelUnfinished cancels the operations of one kind, and prints what they leave behind.
func CancelUnfinished(ctx context.Context, a *cli.App, client *apiclient.Client, kind api.OperationKind, filter api.OperationListIn) error {
	filter.Active = true
	list, err := api.OperationList.Do(ctx, client, filter)
	if err != nil {
		return err
	}
	list.Operations = slices.DeleteFunc(list.Operations, func(op api.Operation) bool { return op.Kind != kind })
	if len(list.Operations) == 0 {
		return &cli.ExitError{Code: cli.ExitFailed, Message: fmt.Sprintf("no %s of %s is in progress", kind, cmp.Or(filter.Module, filter.Node, "a commit"))}
	}
	for i, op := range list.Operations {
		op, err = api.OperationCancel.Do(ctx, client, api.OperationCancelIn{ID: op.ID})
		for err == nil && !op.Done() {
			op, err = AwaitChange(ctx, a, client, op)
		}
		if err != nil {
			return err
		}
		if op.Error == nil {
			return &cli.ExitError{Code: cli.ExitFailed, Message: op.Name() + " has already finished"}
		}
		list.Operations[i] = op
	}
	return a.PrintResult(list, func() {
		for _, op := range list.Operations {
			if fmt.Fprintln(a.Stdout, op.Error.Message); op.Error.Remedy != "" {
				fmt.Fprintln(a.Stdout, op.Error.Remedy)
			}
		}
	})
}
