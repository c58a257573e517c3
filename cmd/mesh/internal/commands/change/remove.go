package change

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func removeCommand(a *cli.App) *cobra.Command {
	var in api.ModuleRemoveIn
	var typed string
	var cancel bool
	command := &cobra.Command{
		Use:     "rm MODULE [--delete-data]",
		Aliases: []string{"destroy"},
		Short:   "Remove a module from the mesh",
		Long: "Remove a module's replicas, routes, jobs, secrets, config, builds and releases, and its snapshot or a\n" +
			"repository that has nothing else. A module with volumes or databases is only taken off its nodes,\n" +
			"because that data may need its secrets. --delete-data deletes those too, once you type the module's\n" +
			"name. It first saves what it deletes, and prints the command that undoes the removal.\n" +
			"Backups, events and the audit log stay.\n\n" +
			"The controller finishes the removal even if this command ends, and refuses deploys meanwhile. Repeat\n" +
			"the command to follow it, or stop it with 'mesh cancel'.",
		Example: "  mesh rm shop\n  mesh rm shop --delete-data --confirm shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if cancel {
					return operations.CancelUnfinished(ctx, a, client, api.KindRemove, api.OperationListIn{Module: in.Module})
				}
				return removeModule(ctx, a, client, in, typed)
			})
		},
	}
	command.Flags().BoolVar(&in.DeleteData, "delete-data", false, "also delete its volumes and databases")
	cmdline.AddNoBackupFlag(command, &in.NoBackup)
	command.Flags().BoolVar(&in.DryRun, "dry-run", false, "only list what would go and what would stay")
	command.Flags().BoolVar(&cancel, "cancel", false, "stop the removal that is in progress; deleted data stays deleted")
	command.MarkFlagsMutuallyExclusive("cancel", "dry-run")
	cli.AddConfirmFlag(command, &typed)
	return command
}

func removeModule(ctx context.Context, a *cli.App, client *apiclient.Client, in api.ModuleRemoveIn, typed string) error {
	preview := in
	preview.DryRun = true
	plan, err := api.ModuleRemove.Do(ctx, client, preview)
	if err != nil {
		return err
	}
	if in.DryRun {
		return a.PrintResult(plan, func() { views.PrintRemoval(a, plan) })
	}
	views.PrintRemoval(a.WithProgressOutput(), plan)
	if in.DeleteData {
		action := "delete " + in.Module + " and its data"
		if !plan.Saves {
			action = "permanently " + action
		}
		err = a.ConfirmByName(ctx, in.Module, typed, action)
	} else if typed != in.Module {
		err = cli.DataChange{Action: "remove " + in.Module, Name: in.Module, Permanent: in.NoBackup && !plan.HasData}.Confirm(ctx, a)
	}
	if err != nil {
		return err
	}
	op, err := operations.StartOperation(ctx, client, api.OperationRemove, api.RemoveIn{Module: in.Module, DeleteData: in.DeleteData, NoBackup: in.NoBackup, Confirmed: plan.Removed})
	if err != nil {
		return err
	}
	w := &operations.OperationWatcher{Resume: "repeat the command to follow it, or run mesh cancel " + in.Module, Observe: plan.WaitingFor != ""}
	op, err = operations.WatchOperation(ctx, a, client, op, w)
	if errors.Is(err, context.DeadlineExceeded) {
		return &cli.ExitError{Code: cli.ExitPartly, Message: strings.TrimSuffix(in.Module+" is not fully removed yet: "+op.Message, ": ")}
	}
	if err := cmp.Or(err, operations.OperationError(op)); err != nil {
		return err
	}
	plan = *cmp.Or(op.Removal, &plan)
	if plan.Undo != "" {
		defer backups.PrintUndoCommands(a, plan.Undo)
	}
	return a.PrintResult(plan, func() {
		if plan.HasData && !in.DeleteData {
			fmt.Fprintf(a.Stdout, "%s no longer runs. Its data stays for mesh deploy %[1]s, until mesh rm %[1]s --delete-data\n", in.Module)
		} else {
			fmt.Fprintln(a.Stdout, "removed "+in.Module)
		}
	})
}
