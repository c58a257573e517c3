package change

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/operations"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func cancelCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "cancel MODULE",
		Short: "Cancel a module's unfinished changes",
		Long: "List a module's unfinished deploys, releases, rollbacks, scaling, restarts, restores, moves and removals,\n" +
			"and cancel them after confirmation. Changed replicas are restored, and a running release job is stopped.\n" +
			"Deleted data stays deleted. Builds, backups and scheduled jobs continue.",
		Example: "  mesh cancel shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return cancelModule(ctx, a, client, args[0])
			})
		},
	}
}

func cancelModule(ctx context.Context, a *cli.App, client *apiclient.Client, module string) error {
	if module == "" { // the lists would cover the whole mesh
		return cli.UsageError("name the module whose changes to cancel")
	}
	detail, err := api.ModuleShow.Do(ctx, client, api.ModuleRef{Module: module})
	if err != nil && !api.HasCode(err, api.CodeNotFound) && !api.HasCode(err, api.CodeForbidden) { // a launch precedes its module
		return err
	}
	changes, err := operations.ListChanges(ctx, client, module, detail.HeldBy)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(changes.Operations, func(op api.Operation) bool { return op.Kind == api.KindRemove && op.Applying }) {
		changes.Releases = nil // the module is unassigned already, so its release must finish
	}
	lines := changes.Describe()
	if len(lines) == 0 {
		return &cli.ExitError{Code: cli.ExitFailed, Message: module + " has no unfinished change", Hints: []string{"mesh history " + module}}
	}
	fmt.Fprintln(a.Stderr, strings.Join(lines, "\n"))
	return operations.CancelChanges(ctx, a, client, changes, cli.Pluralize(len(lines), "change")+" of "+module, false)
}
