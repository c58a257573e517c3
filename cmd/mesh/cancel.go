package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) cancelCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cancel MODULE",
		Short: "Cancel a module's unfinished changes",
		Long: "List a module's unfinished deploys, releases, rollbacks, scaling, restarts, restores, moves and removals,\n" +
			"and cancel them after confirmation. Changed replicas are restored, and a running release job is stopped.\n" +
			"Deleted data stays deleted. Builds, backups and scheduled jobs continue.",
		Example: "  mesh cancel shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.cancelModule(ctx, client, args[0]) })
		},
	}
}

func (a *app) cancelModule(ctx context.Context, client *apiclient.Client, module string) error {
	if module == "" { // the lists would cover the whole mesh
		return usageError("name the module whose changes to cancel")
	}
	detail, err := api.ModuleShow.Do(ctx, client, api.ModuleRef{Module: module})
	if err != nil && !api.HasCode(err, api.CodeNotFound) && !api.HasCode(err, api.CodeForbidden) { // a launch precedes its module
		return err
	}
	changes, err := listChanges(ctx, client, module, detail.HeldBy)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(changes.Operations, func(op api.Operation) bool { return op.Kind == api.KindRemove && op.Applying }) {
		changes.Releases = nil // the module is unassigned already, so its release must finish
	}
	lines := changes.describe()
	if len(lines) == 0 {
		return &exitError{code: exitFailed, message: module + " has no unfinished change", hints: []string{"mesh history " + module}}
	}
	fmt.Fprintln(a.stderr, strings.Join(lines, "\n"))
	return a.cancelChanges(ctx, client, changes, pluralize(len(lines), "change")+" of "+module, false)
}

// cancelDeploys is like cancelModule, for only the deploys and releases.
func (a *app) cancelDeploys(ctx context.Context, client *apiclient.Client, module string, detach bool) error {
	changes, err := listChanges(ctx, client, module, nil)
	if err != nil {
		return err
	}
	changes.Operations = slices.DeleteFunc(changes.Operations, func(op api.Operation) bool { return op.Kind != api.KindDeploy && op.Kind != api.KindLaunch })
	count := len(changes.Releases) + len(changes.Operations)
	if count == 0 {
		return &exitError{code: exitFailed, message: module + " has no unfinished release", hints: []string{"mesh history " + module}}
	}
	return a.cancelChanges(ctx, client, changes, pluralize(count, "release")+" of "+module, detach)
}

func (a *app) cancelChanges(ctx context.Context, client *apiclient.Client, changes moduleChanges, summary string, detach bool) error {
	for _, release := range changes.Releases {
		if release.Kind == api.ReleasePush {
			fmt.Fprintf(a.stderr, "warning: release %d is a push by %s; cancelling it also drops its changes to other modules\n", release.ID, startedBy(release))
		}
	}
	if err := a.confirm(ctx, "cancel "+summary+"?"); err != nil {
		return err
	}
	if err := changes.cancel(ctx, client); err != nil {
		return err
	}
	if !detach {
		if err := a.awaitCancelled(ctx, client, changes); err != nil {
			return err
		}
	}
	return a.printDone("cancelled %s", summary)
}

// cancel starts with the changes that wait, so that none of them runs meanwhile. It continues after a refusal.
func (c moduleChanges) cancel(ctx context.Context, client api.Caller) (first error) {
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
func (a *app) awaitCancelled(ctx context.Context, client *apiclient.Client, changes moduleChanges) (err error) {
	for _, release := range slices.Backward(changes.Releases) {
		if release, err = a.followRelease(ctx, client, release); err != nil {
			return err
		}
		fmt.Fprintln(a.stderr, describeRelease(release))
	}
	for _, op := range slices.Backward(changes.Operations) {
		for !op.Done() {
			if op, err = a.awaitChange(ctx, client, op); err != nil {
				return err
			}
		}
		if op.Error == nil {
			return &exitError{code: exitFailed, message: op.Name() + " has already finished"}
		}
		fmt.Fprintln(a.stderr, strings.TrimSpace(op.Error.Message+"\n"+op.Error.Remedy))
	}
	if changes.Run == nil {
		return nil
	}
	run, err := a.awaitBackupRun(ctx, client, *changes.Run)
	if err != nil && run.State != api.RunFailed {
		return err
	}
	if run.State == api.RunSucceeded || run.DataInPlace {
		return &exitError{code: exitFailed, message: "too late to cancel: " + describeBackupRun(run)}
	}
	fmt.Fprintln(a.stderr, describeBackupRun(run))
	return nil
}
