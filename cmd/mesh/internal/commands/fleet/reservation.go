package fleet

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/placeflags"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
)

func reservationCommand(a *cli.App) *cobra.Command {
	root := &cobra.Command{Use: "reservation", Short: "Manage reservations of CPU, memory, disk and devices on nodes"}
	var w placeflags.RequirementFlags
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
			if in.Wanted, err = w.ParseRequirements(); err != nil {
				return err
			}
			return cli.CallAndPrint(a, cmd, api.ReservationCreate, in, func(r api.Reservation) {
				printReservation(a, r)
				if r.State == api.ReservationBound {
					fmt.Fprintf(a.Stdout, "  %s deploys it\n", hint.Apply(r.Module))
				}
			})
		},
	}
	w.AddFlagsToCommand(create, false)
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
			return cli.CallAndPrint(a, cmd, api.ReservationList, filter, func(out api.ReservationListOut) { printReservations(a, out.Reservations) })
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
				return cli.CallAndPrint(a, cmd, call, ref, func(r api.Reservation) { printReservation(a, r) })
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
	return cli.OrDash(strings.Join(nodes, ", "))
}

func printReservations(a *cli.App, all []api.Reservation) {
	rows := [][]string{}
	for _, r := range all {
		rows = append(rows, []string{r.ID, cli.OrDash(r.Module), r.State, formatReservedNodes(r), formatRequirements(r.Wanted), cli.TimeAgo(r.Created), r.Reason})
	}
	cli.PrintTable(a.Stdout, "nothing is reserved", []string{"RESERVATION", "MODULE", "STATE", "NODES", "REQUESTS", "CREATED", "NOTE"}, rows)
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
		words = append(words, "on "+cli.Pluralize(w.Gang, "node"))
	}
	if len(w.Where) > 0 {
		words = append(words, "where "+cli.FormatLabels(w.Where))
	}
	if w.Tenant != "" {
		words = append(words, "for the tenant "+w.Tenant)
	}
	if when := formatPeriod(w); when != "" {
		words = append(words, when)
	}
	return cli.OrDash(strings.Join(words, ", "))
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
		words = append(words, cli.FormatCores(amounts.CPU)+" cores")
	}
	if amounts.Memory > 0 {
		words = append(words, cli.FormatBinaryBytes(amounts.Memory)+" memory")
	}
	if amounts.Disk > 0 {
		words = append(words, cli.FormatBinaryBytes(amounts.Disk)+" disk")
	}
	return words
}

func printReservation(a *cli.App, r api.Reservation) {
	fmt.Fprintf(a.Stdout, "reservation %s is %s\n", r.ID, r.State)
	if r.Reason != "" {
		fmt.Fprintln(a.Stdout, "  "+r.Reason)
	}
	for _, allocation := range r.Allocations {
		words := formatCPUMemoryAndDisk(allocation.Resources)
		for _, d := range allocation.Devices {
			words = append(words, d.Name)
		}
		fmt.Fprintf(a.Stdout, "  on %s: %s\n", allocation.Node, cli.OrDash(strings.Join(words, ", ")))
	}
	if r.Module != "" && r.State == api.ReservationEnded {
		fmt.Fprintf(a.Stdout, "  mesh push --behind removes %s\n", r.Module)
	}
	if when := formatPeriod(r.Wanted); when != "" {
		fmt.Fprintln(a.Stdout, "  "+when)
	}
}
