package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// wanted takes what a reservation needs from flags.
type wanted struct {
	api.Wanted
	where, devices   []string
	cpu              float64
	memory, disk     string
	from, to, linked string
}

// flagged says whether any of the flags was given.
func (w *wanted) flagged(command *cobra.Command) bool {
	given := false
	command.Flags().Visit(func(f *pflag.Flag) { given = given || f.Annotations[needed] != nil })
	return given
}

// needed annotates the flags that say what a reservation needs.
const needed = "needed"

func (w *wanted) flags(command *cobra.Command, replicas bool) {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.StringVar(&w.Project, "project", "", "for this project of the tenant's, which plugins may look at")
	f.StringArrayVar(&w.where, "where", nil, "only on nodes with this label, LABEL=VALUE; may be repeated")
	f.StringSliceVar(&w.Exclude, "exclude", nil, "not on these nodes")
	f.Float64Var(&w.cpu, "cpu", 0, "so many cores")
	f.StringVar(&w.memory, "memory", "", "so much memory, as 512M or 2G")
	f.StringVar(&w.disk, "disk", "", "so much disk, as 20G")
	f.StringArrayVar(&w.devices, "device", nil, "devices, CLASS=COUNT or CLASS=COUNT,ATTRIBUTE=VALUE…, as gpu=2,model=a100; may be repeated")
	f.StringVar(&w.linked, "linked", "", "devices that are all linked by this, as nvlink")
	f.IntVar(&w.Priority, "priority", 0, "the higher goes first, and has spot reservations give way")
	f.BoolVar(&w.Spot, "spot", false, "give way to a higher priority that fits nowhere else")
	f.StringVar(&w.from, "from", "", "from this time on, as 2h from now or 2027-01-31T08:00:00Z")
	f.StringVar(&w.to, "to", "", "until this time, in the same way; a push takes the module off then")
	if replicas {
		f.StringVar(&w.Apart, "spread", "", "over nodes that differ in this label, as zone, as evenly as they allow")
	}
	f.VisitAll(func(flag *pflag.Flag) { flag.Annotations = map[string][]string{needed: {}} })
	command.Flags().AddFlagSet(f)
}

// read makes of the flags what the controller is asked.
func (w *wanted) read() (api.Wanted, error) {
	var err error
	if w.Where, err = pairs("--where", w.where); err != nil {
		return w.Wanted, err
	}
	w.Resources.CPU = int64(w.cpu * 1000)
	for flag, amount := range map[string]struct {
		text string
		into *int64
	}{"--memory": {w.memory, &w.Resources.Memory}, "--disk": {w.disk, &w.Resources.Disk}} {
		if amount.text == "" {
			continue
		}
		if *amount.into, err = units.RAMInBytes(amount.text); err != nil {
			return w.Wanted, usage("%s %s: expected an amount, as 512M or 2G", flag, amount.text)
		}
		if *amount.into > 0 && *amount.into < units.MiB {
			return w.Wanted, usage("%s %s: that is less than a megabyte; did you mean %sM?", flag, amount.text, amount.text)
		}
	}
	for flag, at := range map[string]struct {
		text string
		into *time.Time
	}{"--from": {w.from, &w.From}, "--to": {w.to, &w.To}} {
		if *at.into, err = moment(at.text); err != nil {
			return w.Wanted, usage("%s %s: expected a time from now, as 2h, or one as 2027-01-31T08:00:00Z", flag, at.text)
		}
	}
	if w.linked != "" && len(w.devices) == 0 {
		return w.Wanted, usage("--linked %s: it is of devices; --device CLASS=COUNT says which", w.linked)
	}
	w.Devices = nil
	for _, text := range w.devices {
		class, rest, _ := strings.Cut(text, "=")
		count, attributes, _ := strings.Cut(rest, ",")
		d := placement.DeviceRequest{Class: class}
		if d.Count, err = strconv.Atoi(count); err != nil || class == "" {
			return w.Wanted, usage("--device %s: expected CLASS=COUNT, as gpu=2", text)
		}
		if attributes != "" {
			if d.Selector, err = pairs("--device", strings.Split(attributes, ",")); err != nil {
				return w.Wanted, err
			}
		}
		if w.linked != "" {
			d.Topology = w.linked + "-all"
		}
		w.Devices = append(w.Devices, d)
	}
	return w.Wanted, nil
}

// moment is a time, or so long from now; "" is none.
func moment(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if ahead, err := time.ParseDuration(text); err == nil {
		return clock.Now().Add(ahead), nil
	}
	return time.Parse(time.RFC3339, text)
}

func (a *app) placeCommand() *cobra.Command {
	in := api.PlaceIn{}
	var w wanted
	var settings, bindings []string
	var explain bool
	var replicas int
	command := &cobra.Command{
		Use: "place MODULE [--replicas N] [--where LABEL=VALUE] [--spread LABEL]", Short: "Have the mesh choose nodes for a module; a push makes it so",
		Long: "Have the mesh choose the nodes that run a module, and go on choosing when nodes leave. A module is on a\n" +
			"node once at most. mesh push --behind sends it out.\n\n" +
			"Said again, it changes how many there are, their settings, or what they need. Replicas that still fit stay\n" +
			"where they are. What they need is said as a whole: with one flag of it, the others count as not given.\n\n" +
			"--explain says how every node does for one more replica or, with other needs, for the first that is there. It\n" +
			"changes nothing.",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Module = args[0]
			var err error
			if w.flagged(cmd) {
				wanted, err := w.read()
				if err != nil {
					return err
				}
				in.Wanted = &wanted
			}
			if cmd.Flags().Changed("replicas") {
				in.Replicas = &replicas
			}
			if in.Settings, err = pairs("--set", settings); err != nil {
				return err
			}
			if in.Bindings, err = pairs("--bind", bindings); err != nil {
				return err
			}
			if explain {
				return answered(a, cmd, api.PlacementExplain, in, func(out api.ExplainOut) { a.printExplained(in.Module, out) })
			}
			return answered(a, cmd, api.PlacementPut, in, func(out api.PlaceOut) { a.printPlaced(in, out) })
		},
	}
	w.flags(command, true)
	relocateFlag(command, &in.RelocateStateful)
	command.Flags().IntVar(&replicas, "replicas", 0, "on so many nodes: one at first, and as many as there are where it is not given; 0 takes it off all")
	command.Flags().StringVar(&in.Tenant, "tenant", "", "for this tenant, whose they stay")
	command.Flags().StringVar(&in.Pool, "pool", "", "in this pool, which has replicas of its own; mesh pool ls lists them")
	command.Flags().StringArrayVar(&settings, "set", nil, "a setting, NAME=VALUE")
	command.Flags().StringArrayVar(&bindings, "bind", nil, "which provider to use, PROVISION=MODULE@NODE")
	command.Flags().StringArrayVar(&in.Unset, "unset", nil, "a setting or provision to leave to its default again")
	command.Flags().StringVar(&in.At, "at", "", "pin it to this manifest, by digest or the beginning of one (mesh builds --module MODULE)")
	command.Flags().BoolVar(&in.Latest, "latest", false, "give it the newest manifest again")
	command.Flags().BoolVar(&explain, "explain", false, "say how every node does, and change nothing")
	return command
}

func (a *app) printPlaced(in api.PlaceIn, out api.PlaceOut) {
	var on []string
	var waiting []api.Reservation
	then := "mesh push --behind sends it there"
	for _, r := range out.Reservations {
		if r.State == api.ReservationBooked {
			then = "a push sends it there from " + r.Wanted.From.Local().Format(time.DateTime) + " on"
		}
		for _, allocation := range r.Allocations {
			on = append(on, allocation.Node)
		}
		if len(r.Allocations) == 0 {
			waiting = append(waiting, r)
		}
	}
	slices.Sort(on)
	switch {
	case len(out.Reservations) == 0 && len(out.ByHand) > 0: // said below
	case len(out.Reservations) == 0:
		fmt.Fprintf(a.stdout, "%s is placed nowhere any more; mesh push --behind takes it off\n", in.Module)
	case len(on) > 0:
		fmt.Fprintf(a.stdout, "%s has its place on %s; %s\n", in.Module, strings.Join(on, ", "), then)
	}
	if len(waiting) > 0 {
		fmt.Fprintf(a.stdout, "%d of %d %s: %s\n", len(waiting), len(out.Reservations), waits(len(waiting)), cmp.Or(waiting[0].Reason, "a scheduler places it"))
		where := in.Module
		if in.Pool != "" {
			where += " --pool " + in.Pool
		}
		fmt.Fprintf(a.stdout, "  placed as soon as it fits; mesh place %s --explain says how each node does\n", where)
	}
	if len(out.ByHand) > 0 {
		fmt.Fprintf(a.stdout, "%s stays on %s, where somebody assigned it and it counts for itself; mesh unassign %s --node %s ends that\n",
			in.Module, strings.Join(out.ByHand, ", "), in.Module, out.ByHand[0])
	}
}

func waits(n int) string {
	if n == 1 {
		return "waits"
	}
	return "wait"
}

// printExplained has the nodes that fit first, and in words how the numbers come about.
func (a *app) printExplained(module string, out api.ExplainOut) {
	fits := 0
	scorers := []string{}
	for _, n := range out.Nodes {
		if n.Filter == "" {
			fits++
			scorers = slices.Sorted(maps.Keys(n.Scores))
		}
	}
	switch {
	case len(out.Nodes) == 0 && out.Message != "":
		fmt.Fprintln(a.stdout, out.Message)
		return
	case fits == 0:
		fmt.Fprintf(a.stdout, "%s fits on none of %s:\n\n", module, count(len(out.Nodes), "node"))
	case fits == 1:
		fmt.Fprintf(a.stdout, "%s fits on 1 of %s:\n\n", module, count(len(out.Nodes), "node"))
	default:
		fmt.Fprintf(a.stdout, "%s fits on %d of %s; it goes to one of the best %d:\n\n", module, fits, count(len(out.Nodes), "node"), min(fits, out.TopN))
	}
	heading := []string{"NODE", "FITS"}
	if fits > 0 {
		heading = append(heading, "TOTAL")
		for _, id := range scorers {
			heading = append(heading, strings.ToUpper(id))
		}
	}
	heading = append(heading, "NOTE")
	rows := [][]string{}
	for _, n := range out.Nodes {
		row := []string{n.Node, "yes"}
		note := ""
		for _, d := range n.Devices {
			note += " " + d.Name
		}
		if n.Peers > 0 {
			note = fmt.Sprintf(" after others: %d beside it already%s", n.Peers, note)
		}
		if n.Filter != "" {
			row[1], note = "no", placement.Rejected{Filter: n.Filter, Reason: n.Reason}.Words()
			if n.Detail != "" {
				note += " (" + n.Detail + ")"
			}
		}
		if fits > 0 {
			row = append(row, number(n.Total, n.Filter == ""))
			for _, id := range scorers {
				row = append(row, number(n.Scores[id], n.Filter == ""))
			}
		}
		rows = append(rows, append(row, strings.TrimSpace(note)))
	}
	table(a.stdout, "there are no nodes", heading, rows)
	if fits == 0 {
		return
	}
	var weights []string
	for _, id := range scorers {
		weights = append(weights, fmt.Sprintf("%s × %g", id, out.Weights[id]))
	}
	fmt.Fprintf(a.stdout, "\nTOTAL is %s.\n", strings.Join(weights, " + "))
}

func number(n float64, is bool) string {
	if !is {
		return "-"
	}
	return strconv.FormatFloat(n, 'f', 2, 64)
}
