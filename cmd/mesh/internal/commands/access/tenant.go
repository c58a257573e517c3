package access

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

func tenantCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "tenant", Short: "Suspend, resume and delete tenants (a tenant exists as soon as its name is used)"}
	list := &cobra.Command{
		Use:     "ls",
		Short:   "List suspended and deleted tenants",
		Example: "  mesh tenant ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.TenantList, api.None{}, func(out api.TenantListOut) {
				rows := [][]string{}
				for _, t := range out.Tenants {
					note := t.Reason
					switch {
					case t.WaitingFor != "":
						note = "unfinished: " + t.WaitingFor
					case t.Left != "":
						note = "remaining: " + t.Left
					case t.State == api.TenantDeleted && t.TornDown.IsZero():
						note = "releasing its resources"
					case t.State == api.TenantDeleted:
						note = "all resources released"
					}
					rows = append(rows, []string{t.Name, t.State, t.By, cli.TimeAgo(t.Since), cli.OrDash(note)})
				}
				cli.PrintTable(a.Stdout, "no tenant is suspended or deleted", []string{"TENANT", "STATE", "BY", "SINCE", "NOTE"}, rows)
			})
		},
	}
	root.AddCommand(list, tenantSuspendCommand(a, true), tenantSuspendCommand(a, false), tenantDeleteCommand(a))
	return root
}

func tenantSuspendCommand(a *cli.App, suspended bool) *cobra.Command {
	in := api.TenantSuspendIn{Suspended: suspended}
	cmd := &cobra.Command{
		Use:     "suspend TENANT [--reason TEXT]",
		Short:   "Suspend a tenant, which disables all operator roles scoped to that tenant",
		Example: "  mesh tenant suspend acme --reason \"contract ended\"",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Name = args[0]
			return cli.CallAndPrint(a, cmd, api.TenantSuspend, in, func(out api.Tenant) { fmt.Fprintf(a.Stdout, "%s is %s\n", out.Name, out.State) })
		},
	}
	if !suspended {
		cmd.Use, cmd.Short = "resume TENANT", "Resume a suspended tenant, so that operators can use their roles for it again"
		cmd.Example = "  mesh tenant resume acme"
		return cmd
	}
	cmd.Flags().StringVar(&in.Reason, "reason", "", "why the tenant is suspended; shown to other operators")
	return cmd
}
