package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/placement"
)

func (a *app) reservationCommand() *cobra.Command {
	root := &cobra.Command{Use: "reservation", Short: "Manage reservations of CPU, memory, disk and devices on nodes"}
	var w requirementFlags
	var in api.ReservationIn
	create := &cobra.Command{
		Use:   "create [MODULE] [--cpu CORES] [--memory SIZE] [--device CLASS=COUNT] [--gang N] [--from TIME] [--until TIME]",
		Short: "Reserve CPU, memory, disk or devices on nodes, now or for a future period",
		Long: "Reserve capacity, now or for a future period. With MODULE, the module runs on the reserved nodes\n" +
			"until the reservation ends. Otherwise the capacity is only set aside. A reservation that does\n" +
			"not fit stays pending.\n\n" +
			"Starting or stopping the module still takes a push.",
		Example: "  mesh reservation create --cpu 2 --memory 4G --from 2h --until 10h\n" +
			"  mesh reservation create trainer --device gpu=2 --gang 4 --same rack",
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			in.Module = strings.Join(args, "")
			if in.Wanted, err = w.parseRequirements(); err != nil {
				return err
			}
			return callAndPrint(a, cmd, api.ReservationCreate, in, func(r api.Reservation) {
				a.printReservation(r)
				if r.State == api.ReservationBound {
					fmt.Fprintf(a.stdout, "  %s deploys it\n", hint.Apply(r.Module))
				}
			})
		},
	}
	w.addFlagsToCommand(create, false)
	create.Flags().StringVar(&w.Tenant, "tenant", "", "tenant that owns the reservation")
	create.Flags().StringVar(&w.Pool, "pool", "", "node pool to reserve capacity in (see 'mesh pool ls')")
	create.Flags().IntVar(&w.Gang, "gang", 0, "number of nodes to reserve as a group; nothing is reserved until all of them are available")
	create.Flags().StringVar(&w.Topology, "same", "", "with --gang, a node label such as rack that must have the same value on all the reserved nodes")
	create.Flags().BoolVar(&w.WholeNode, "whole-node", false, "reserve entire nodes, so that no other reservation can use them")

	var filter api.ReservationListIn
	list := &cobra.Command{
		Use:     "ls [--module MODULE] [--node NODE] [--pool POOL] [--tenant TENANT] [--state STATE] [--ended]",
		Short:   "List reservations, oldest first",
		Example: "  mesh reservation ls --state pending",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.ReservationList, filter, func(out api.ReservationListOut) { a.printReservations(out.Reservations) })
		},
	}
	for flag, into := range map[string]*string{
		"module": &filter.Module, "node": &filter.Node, "pool": &filter.Pool, "tenant": &filter.Tenant, "state": &filter.State,
	} {
		list.Flags().StringVar(into, flag, "", "list only reservations with this "+flag)
	}
	list.Flags().BoolVar(&filter.Ended, "ended", false, "include reservations that ended within the last month")

	subcommand := func(verb, short string, call api.Call[api.ReservationRef, api.Reservation]) *cobra.Command {
		var ref api.ReservationRef
		command := &cobra.Command{
			Use:     verb + " RESERVATION [--pool POOL]",
			Short:   short,
			Example: "  mesh reservation " + verb + " k3v9x2ab",
			Args:    cobra.ExactArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error {
				ref.ID = args[0]
				return callAndPrint(a, cmd, call, ref, a.printReservation)
			},
		}
		command.Flags().StringVar(&ref.Pool, "pool", "", "node pool that the reservation belongs to; required if your permissions are limited to that pool")
		return command
	}
	root.AddCommand(create, list,
		subcommand("show", "Show a reservation and, if it is pending, why it has not been granted", api.ReservationShow),
		subcommand("release", "Release a reservation and unassign its module", api.ReservationRelease))
	return root
}

func formatReservedNodes(r api.Reservation) string {
	var nodes []string
	for _, allocation := range r.Allocations {
		nodes = append(nodes, allocation.Node)
	}
	return orDash(strings.Join(nodes, ", "))
}

func (a *app) printReservations(all []api.Reservation) {
	rows := [][]string{}
	for _, r := range all {
		rows = append(rows, []string{r.ID, orDash(r.Module), r.State, formatReservedNodes(r), formatRequirements(r.Wanted), timeAgo(r.Created), r.Reason})
	}
	printTable(a.stdout, "nothing is reserved", []string{"RESERVATION", "MODULE", "STATE", "NODES", "REQUESTS", "CREATED", "NOTE"}, rows)
}

func formatRequirements(w api.Wanted) string {
	words := formatCPUMemoryAndDisk(w.Resources)
	for _, d := range w.Devices {
		words = append(words, fmt.Sprintf("%d %s", d.Count, d.Class))
	}
	if w.WholeNode {
		words = append(words, "the whole node")
	}
	if w.Gang > 0 {
		words = append(words, "on "+pluralize(w.Gang, "node"))
	}
	if len(w.Where) > 0 {
		words = append(words, "where "+formatLabels(w.Where))
	}
	if w.Tenant != "" {
		words = append(words, "for the tenant "+w.Tenant)
	}
	if when := formatPeriod(w); when != "" {
		words = append(words, when)
	}
	return orDash(strings.Join(words, ", "))
}

// formatPeriod formats a reservation's start and end times, omitting those that are not set.
func formatPeriod(w api.Wanted) string {
	var words []string
	if !w.From.IsZero() {
		words = append(words, "from "+w.From.Local().Format(time.DateTime))
	}
	if !w.To.IsZero() {
		words = append(words, "until "+w.To.Local().Format(time.DateTime))
	}
	return strings.Join(words, " ")
}

func formatCPUMemoryAndDisk(amounts placement.Amounts) (words []string) {
	if amounts.CPU == 1000 {
		words = append(words, "1 core")
	} else if amounts.CPU > 0 {
		words = append(words, formatCores(amounts.CPU)+" cores")
	}
	if amounts.Memory > 0 {
		words = append(words, formatBinaryBytes(amounts.Memory)+" memory")
	}
	if amounts.Disk > 0 {
		words = append(words, formatBinaryBytes(amounts.Disk)+" disk")
	}
	return words
}

// formatBinaryBytes formats a size in powers of 1024, the units that --memory and --disk accept.
func formatBinaryBytes(bytes int64) string { return units.BytesSize(float64(bytes)) }

func formatCores(millicores int64) string {
	return strconv.FormatFloat(float64(millicores)/1000, 'g', 4, 64)
}

func (a *app) printReservation(r api.Reservation) {
	fmt.Fprintf(a.stdout, "reservation %s is %s\n", r.ID, r.State)
	if r.Reason != "" {
		fmt.Fprintln(a.stdout, "  "+r.Reason)
	}
	for _, allocation := range r.Allocations {
		words := formatCPUMemoryAndDisk(allocation.Resources)
		for _, d := range allocation.Devices {
			words = append(words, d.Name)
		}
		fmt.Fprintf(a.stdout, "  on %s: %s\n", allocation.Node, orDash(strings.Join(words, ", ")))
	}
	if r.Module != "" && r.State == api.ReservationEnded {
		fmt.Fprintf(a.stdout, "  mesh push --behind removes %s\n", r.Module)
	}
	if when := formatPeriod(r.Wanted); when != "" {
		fmt.Fprintln(a.stdout, "  "+when)
	}
}

func (a *app) poolCommand() *cobra.Command {
	root := &cobra.Command{Use: "pool", Short: "Manage node pools for scheduling and reservations"}
	list := func(pools ...api.Pool) {
		rows := [][]string{}
		for _, p := range pools {
			selectors := []string{formatLabels(p.Where)}
			if p.Class != "" {
				selectors = append(selectors, "with "+strings.TrimSpace(p.Sharing+" "+p.Class))
			}
			state := "open"
			if !p.Archived.IsZero() {
				state = "archived " + timeAgo(p.Archived)
			}
			rows = append(rows, []string{
				p.Name, state, cmp.Or(p.Tenant, "shared"), cmp.Or(strings.TrimSpace(strings.Join(selectors, " ")), "every node"),
				strconv.Itoa(len(p.Nodes)), orDash(strings.Join(poolModules(p), " ")),
			})
		}
		printTable(a.stdout, "no pools", []string{"POOL", "STATE", "TENANT", "SELECTOR", "NODES", "MODULES"}, rows)
	}
	all := &cobra.Command{
		Use:     "ls",
		Short:   "List pools and their node counts",
		Example: "  mesh pool ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.PoolList, api.None{}, func(out api.PoolListOut) { list(out.Pools...) })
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
			if in.Where, err = parseNameValuePairs("--where", labels); err != nil {
				return err
			}
			values, err := parseNameValuePairs("--policy", policy)
			if err != nil {
				return err
			}
			in.Policy = map[string]json.RawMessage{}
			for _, key := range slices.Sorted(maps.Keys(values)) {
				if !json.Valid([]byte(values[key])) {
					return usageError("--policy %s: %s is not JSON", key, values[key])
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
					return usageError("--module and --policy modules set the same list; use one of them")
				}
				if in.Policy[api.PolicyModules], err = json.Marshal(modules); err != nil {
					return err
				}
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return a.putPool(ctx, client, in, list) })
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
			return callAndPrint(a, cmd, api.PoolArchive, api.PoolRef{Name: args[0]}, func(out api.Pool) { list(out) })
		},
	}
	root.AddCommand(all, put, archive)
	return root
}

func (a *app) quotaCommand() *cobra.Command {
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
		printTable(a.stdout, "no quotas", []string{"TENANT", "RESOURCE", "RESERVED", "LIMIT"}, rows)
	}
	all := &cobra.Command{
		Use:     "ls",
		Short:   "List quotas and their current usage",
		Example: "  mesh quota ls",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return callAndPrint(a, cmd, api.QuotaList, api.None{}, func(out api.QuotaListOut) { list(out.Quotas...) })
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
			texts, err := parseNameValuePairs("limit", args[1:])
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
					return usageError("%s=%s: expected a number, or a size such as 64G for memory and disk", resource, text)
				}
			}
			return callAndPrint(a, cmd, api.QuotaSet, in, func(out api.Quota) { list(out) })
		},
	}
	root.AddCommand(all, set)
	return root
}
