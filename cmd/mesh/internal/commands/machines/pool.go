package machines

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func poolCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "pool", Short: "Manage node pools for scheduling and reservations"}
	list := func(pools ...api.Pool) {
		rows := [][]string{}
		for _, p := range pools {
			selectors := []string{cli.FormatLabels(p.Where)}
			if p.Class != "" {
				selectors = append(selectors, "with "+strings.TrimSpace(p.Sharing+" "+p.Class))
			}
			state := "open"
			if !p.Archived.IsZero() {
				state = "archived " + cli.TimeAgo(p.Archived)
			}
			rows = append(rows, []string{
				p.Name, state, cmp.Or(p.Tenant, "shared"), cmp.Or(strings.TrimSpace(strings.Join(selectors, " ")), "every node"),
				strconv.Itoa(len(p.Nodes)), cli.OrDash(strings.Join(poolModules(p), " ")),
			})
		}
		cli.PrintTable(a.Stdout, "no pools", []string{"POOL", "STATE", "TENANT", "SELECTOR", "NODES", "MODULES"}, rows)
	}
	all := &cobra.Command{
		Use:     "ls",
		Short:   "List pools and their node counts",
		Example: "  mesh pool ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.PoolList, api.None{}, func(out api.PoolListOut) { list(out.Pools...) })
		},
	}
	var in api.Pool
	var labels, modules, prewarm, policy []string
	put := &cobra.Command{
		Use:   "put POOL [--where LABEL=VALUE] [--class CLASS] [--tenant TENANT] [--module MODULE] [--prewarm MODULE]",
		Short: "Create or replace a pool, a named set of nodes for scheduling",
		Long: "Create or replace a pool, a named set of nodes for scheduling.\n\n" +
			"With --module, each node is assigned the module while it is in the pool, also a node that joins\n" +
			"later. Nothing changes on a node until you push or deploy.\n\n" +
			"With --prewarm, the pool's nodes pull the images after their next push, even if they do not run the\n" +
			"module, and a new build makes them behind. An image needs a tag or a registry, such as nginx:1.27.",
		Example: "  mesh pool put training --where zone=eu --class gpu --prewarm trainer",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			in.Name = args[0]
			if in.Where, err = cmdline.ParseNameValuePairs("--where", labels); err != nil {
				return err
			}
			values, err := cmdline.ParseNameValuePairs("--policy", policy)
			if err != nil {
				return err
			}
			in.Policy = map[string]json.RawMessage{}
			for _, key := range slices.Sorted(maps.Keys(values)) {
				if !json.Valid([]byte(values[key])) {
					return cli.UsageError("--policy %s: %s is not JSON", key, values[key])
				}
				in.Policy[key] = json.RawMessage(values[key])
			}
			if len(prewarm) > 0 {
				if in.Policy[api.PolicyPrewarmImages], err = json.Marshal(prewarm); err != nil {
					return err
				}
			}
			if len(modules) > 0 {
				if in.Policy[api.PolicyModules] != nil {
					return cli.UsageError("--module and --policy modules set the same list; use one of them")
				}
				if in.Policy[api.PolicyModules], err = json.Marshal(modules); err != nil {
					return err
				}
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return putPool(ctx, a, client, in, list) })
		},
	}
	put.Flags().StringArrayVar(&labels, "where", nil, "label that a node must have to be in the pool, as LABEL=VALUE; may be repeated")
	put.Flags().StringVar(&in.Class, "class", "", "include only nodes that have a device of this class, such as gpu")
	put.Flags().StringVar(&in.Sharing, "sharing", "",
		"with --class, include only nodes whose device reports this sharing mode (how workloads can share the device)")
	put.Flags().StringVar(&in.Tenant, "tenant", "", "allow only this tenant to use the pool")
	put.Flags().StringSliceVar(&modules, "module", nil, "module to assign to each node of the pool; may be repeated")
	put.Flags().StringSliceVar(&prewarm, "prewarm", nil, "images for the pool's nodes to pull in advance, given as module names or image references")
	put.Flags().StringArrayVar(&policy, "policy", nil, "setting to store on the pool for controller extensions to read, as KEY=JSON; may be repeated")
	archive := &cobra.Command{
		Use:     "archive POOL",
		Short:   "Close a pool to new reservations and unassign its modules",
		Long:    "Close a pool to new reservations and unassign its modules. 'mesh pool put' reopens it.",
		Example: "  mesh pool archive training",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.CallAndPrint(a, cmd, api.PoolArchive, api.PoolRef{Name: args[0]}, func(out api.Pool) { list(out) })
		},
	}
	root.AddCommand(all, put, archive)
	return root
}

func poolModules(p api.Pool) (modules []string) {
	_ = json.Unmarshal(p.Policy[api.PolicyModules], &modules) // most pools have none
	return modules
}

// putPool names the modules that the pool loses, because a forgotten --module would otherwise show only at the next push.
func putPool(ctx context.Context, a *cli.App, client api.Caller, in api.Pool, list func(...api.Pool)) error {
	before, _ := api.PoolList.Do(ctx, client, api.None{}) // a role may change pools without being allowed to list them
	out, err := api.PoolPut.Do(ctx, client, in)
	if err != nil {
		return err
	}
	modules := poolModules(out)
	for _, p := range before.Pools {
		dropped := slices.DeleteFunc(poolModules(p), func(module string) bool { return slices.Contains(modules, module) })
		if p.Name == in.Name && p.Archived.IsZero() && len(dropped) > 0 {
			fmt.Fprintf(a.Stderr, "warning: the pool no longer assigns %s; to undo that before the next push, repeat the command with --module %s\n",
				strings.Join(dropped, ", "), strings.Join(dropped, ","))
		}
	}
	return a.PrintResult(out, func() {
		if list(out); len(modules) > 0 {
			fmt.Fprintln(a.Stdout, "its nodes get the modules at their next push: mesh push --behind")
		}
	})
}
