package access

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/reconcile/api"
)

func quotaCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "quota", Short: "Manage limits on how much capacity each tenant can reserve"}
	list := func(quotas ...api.Quota) {
		rows := [][]string{}
		for _, q := range quotas {
			for _, resource := range slices.Sorted(maps.Keys(q.Limits)) {
				rows = append(rows, []string{
					cmp.Or(q.Tenant, "the mesh itself"), resource, strconv.FormatInt(q.Used[resource], 10), strconv.FormatInt(q.Limits[resource], 10),
				})
			}
		}
		cli.PrintTable(a.Stdout, "no quotas", []string{"TENANT", "RESOURCE", "RESERVED", "LIMIT"}, rows)
	}
	all := &cobra.Command{
		Use:     "ls",
		Short:   "List quotas and their current usage",
		Example: "  mesh quota ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.QuotaList, api.None{}, func(out api.QuotaListOut) { list(out.Quotas...) })
		},
	}
	set := &cobra.Command{
		Use:   "set TENANT [RESOURCE=AMOUNT…]",
		Short: "Set or remove a tenant's quota",
		Long: "Replace a tenant's quota with the given limits. If no limits are given, remove the quota.\n\n" +
			"RESOURCE is cpu (in thousandths of a core), memory or disk (a size such as 64G), a device class\n" +
			"such as gpu, nodes (reserved with --whole-node), or reservations.",
		Example: "  mesh quota set acme cpu=16000 memory=64G gpu=4",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			texts, err := cmdline.ParseNameValuePairs("limit", args[1:])
			if err != nil {
				return err
			}
			in := api.Quota{Tenant: args[0], Limits: map[string]int64{}}
			for resource, text := range texts {
				if resource == "memory" || resource == "disk" {
					in.Limits[resource], err = units.RAMInBytes(text)
				} else {
					in.Limits[resource], err = strconv.ParseInt(text, 10, 64)
				}
				if err != nil {
					return cli.UsageError("%s=%s: expected a number, or a size such as 64G for memory and disk", resource, text)
				}
			}
			return cli.CallAndPrint(a, cmd, api.QuotaSet, in, func(out api.Quota) { list(out) })
		},
	}
	root.AddCommand(all, set)
	return root
}
