package access

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func tenantDeleteCommand(a *cli.App) *cobra.Command {
	var in api.TenantRemoveIn
	var typed string
	command := &cobra.Command{
		Use:   "delete TENANT [--delete-data]",
		Short: "Delete a tenant permanently, and stop its modules",
		Long: "Delete a tenant with its reservations, sandboxes and plugin data, and stop its modules. --delete-data\n" +
			"also deletes their volumes, databases and restore points, once you type the tenant's name. That cannot\n" +
			"be undone. Other tenants' replicas and shared databases stay, as do backups at the backup target.\n\n" +
			"The controller finishes the deletion even if this command ends.",
		Example: "  mesh tenant delete acme\n  mesh tenant delete acme --delete-data --confirm acme",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Name = args[0]
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return deleteTenant(ctx, a, client, in, typed)
			})
		},
	}
	command.Flags().BoolVar(&in.DeleteData, "delete-data", false, "also delete its modules' volumes, databases and restore points")
	command.Flags().BoolVar(&in.DryRun, "dry-run", false, "only list what would go and what would stay")
	command.Flags().StringVar(&typed, "confirm", "", "the tenant's name, instead of typing it when asked")
	return command
}

func deleteTenant(ctx context.Context, a *cli.App, client api.Caller, in api.TenantRemoveIn, typed string) error {
	plan, err := api.TenantRemove.Do(ctx, client, api.TenantRemoveIn{Name: in.Name, DeleteData: in.DeleteData, DryRun: true})
	if err != nil {
		return err
	}
	if len(plan.Removed)+len(plan.Kept) == 0 { // tenants are not registered, so a mistyped name is valid
		fmt.Fprintf(a.Stderr, "note: no module belongs to a tenant named %s\n", in.Name)
	}
	shown := api.ModuleRemoval{Removed: append([]string{"the tenant's pools, reservations, sandboxes and plugin data"}, plan.Removed...), Kept: plan.Kept}
	if in.DryRun {
		return a.PrintResult(plan, func() { views.PrintRemoval(a, shown) })
	}
	views.PrintRemoval(a.WithProgressOutput(), shown)
	switch {
	case in.DeleteData:
		err = a.ConfirmByName(ctx, in.Name, typed, "permanently delete tenant "+in.Name+" and its data")
	case typed != "":
		err = a.ConfirmByName(ctx, in.Name, typed, "permanently delete tenant "+in.Name)
	default:
		err = cli.DataChange{Action: "delete tenant " + in.Name, Name: in.Name, Permanent: true}.Confirm(ctx, a)
	}
	if err != nil {
		return err
	}
	in.Confirmed = plan.Removed
	if _, err := api.TenantRemove.Do(ctx, client, in); err != nil {
		return err
	}
	return followTenantDeletion(ctx, a, client, in.Name)
}

// followTenantDeletion waits for the tenant's modules, but not for plugins.
func followTenantDeletion(ctx context.Context, a *cli.App, client api.Caller, name string) error {
	for shown := ""; ; backoff.Sleep(ctx, 500*time.Millisecond) {
		listed, err := api.TenantList.Do(ctx, client, api.None{})
		if api.HasCode(err, api.CodeForbidden) { // the operator's role has ended with the tenant
			return a.PrintDone("%s is deleted; mesh tenant ls shows when its resources are released", name)
		}
		i := slices.IndexFunc(listed.Tenants, func(t api.Tenant) bool { return t.Name == name })
		if i < 0 {
			if ctx.Err() == nil || shown == "" {
				shown = fmt.Sprint(err)
			}
			return &cli.ExitError{Code: cli.ExitPartly, Message: name + " is not fully deleted yet: " + shown, Hints: []string{"the controller continues; see mesh tenant ls"}}
		}
		switch t := listed.Tenants[i]; {
		case t.Left != "":
			return a.PrintDone("%s is deleted; remaining: %s", name, t.Left)
		case t.WaitingFor == "":
			return a.PrintDone("%s is deleted", name)
		case t.WaitingFor != shown:
			shown = t.WaitingFor
			fmt.Fprintln(a.Stderr, "  "+shown)
		}
	}
}
