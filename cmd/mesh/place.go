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
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// requirementFlags holds the flags that specify a reservation's requirements.
type requirementFlags struct {
	api.Wanted
	where, devices []string
	cpu            float64
	memory, disk   string
	from, linked   string
	until, to      string // two names of one flag
}

// anyFlagGiven reports whether the command line includes any flag that sets a placement requirement.
func (w *requirementFlags) anyFlagGiven(command *cobra.Command) bool {
	given := false
	command.Flags().Visit(func(f *pflag.Flag) { given = given || f.Annotations[requirementAnnotation] != nil })
	return given
}

// requirementAnnotation marks the flags that belong to requirementFlags.
const requirementAnnotation = "needed"

func (w *requirementFlags) addFlagsToCommand(command *cobra.Command, withSpreadFlag bool) {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.StringVar(&w.Project, "project", "", "project name to record with the reservation, for use by controller plugins")
	f.StringArrayVar(&w.where, "where", nil, "use only nodes with this label, as LABEL=VALUE; may be repeated")
	f.StringSliceVar(&w.Exclude, "exclude", nil, "comma-separated nodes that the scheduler must not choose")
	f.Float64Var(&w.cpu, "cpu", 0, "number of CPU cores to reserve")
	f.StringVar(&w.memory, "memory", "", "memory to reserve, such as 512M or 2G")
	f.StringVar(&w.disk, "disk", "", "disk space to reserve, such as 20G")
	f.StringArrayVar(&w.devices, "device", nil, "devices to reserve, as CLASS=COUNT[,ATTRIBUTE=VALUE…], such as gpu=2,model=a100; may be repeated")
	f.StringVar(&w.linked, "linked", "", "type of link that must connect all the devices reserved with --device, such as nvlink")
	f.IntVar(&w.Priority, "priority", 0, "scheduling priority; reservations with higher values are placed first and can evict those created with --spot")
	f.BoolVar(&w.Spot, "spot", false, "allow the scheduler to evict this reservation when a higher-priority reservation fits nowhere else")
	f.StringVar(&w.from, "from", "", "when the reservation starts, as a duration from now (2h) or a timestamp (2027-01-31T08:00:00Z)")
	f.StringVar(&w.until, "until", "", "when the reservation ends, in the same format as --from; the first push after that time removes the module")
	f.StringVar(&w.to, "to", "", "earlier name of --until")
	if withSpreadFlag {
		f.StringVar(&w.Apart, "spread", "", "spread replicas evenly across the values of this node label, such as zone")
	}
	f.VisitAll(func(flag *pflag.Flag) { flag.Annotations = map[string][]string{requirementAnnotation: {}} })
	command.Flags().AddFlagSet(f)
}

// parseRequirements converts the flag values to the requirements of an API request.
func (w *requirementFlags) parseRequirements() (api.Wanted, error) {
	var err error
	if w.Where, err = parseNameValuePairs("--where", w.where); err != nil {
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
			return w.Wanted, usageError("%s %s: expected a size, such as 512M or 2G", flag, amount.text)
		}
		if *amount.into > 0 && *amount.into < units.MiB {
			return w.Wanted, usageError("%s %s: size is less than a megabyte; did you mean %sM?", flag, amount.text, amount.text)
		}
	}
	if w.until != "" && w.to != "" {
		return w.Wanted, usageError("--to is the earlier name of --until; pass only one")
	}
	for flag, at := range map[string]struct {
		text string
		into *time.Time
	}{"--from": {w.from, &w.From}, "--until": {w.until, &w.To}, "--to": {w.to, &w.To}} {
		if at.text == "" {
			continue
		}
		if *at.into, err = parseTimeOrOffset(at.text); err != nil {
			return w.Wanted, usageError("%s %s: expected a duration from now (2h) or a timestamp (2027-01-31T08:00:00Z)", flag, at.text)
		}
	}
	if w.linked != "" && len(w.devices) == 0 {
		return w.Wanted, usageError("--linked %s requires --device CLASS=COUNT", w.linked)
	}
	w.Devices = nil
	for _, text := range w.devices {
		class, rest, _ := strings.Cut(text, "=")
		count, attributes, _ := strings.Cut(rest, ",")
		d := placement.DeviceRequest{Class: class}
		if d.Count, err = strconv.Atoi(count); err != nil || class == "" {
			return w.Wanted, usageError("--device %s: expected CLASS=COUNT, such as gpu=2", text)
		}
		if attributes != "" {
			if d.Selector, err = parseNameValuePairs("--device", strings.Split(attributes, ",")); err != nil {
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

// parseTimeOrOffset parses an RFC 3339 time or a duration from now. It returns the zero time for "".
func parseTimeOrOffset(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if ahead, err := time.ParseDuration(text); err == nil {
		return clock.Now().Add(ahead), nil
	}
	return time.Parse(time.RFC3339, text)
}

func (a *app) placeCommand() *cobra.Command {
	var flags placementFlags
	var explain bool
	command := &cobra.Command{
		Use:   "place MODULE [--replicas N] [--where LABEL=VALUE] [--spread LABEL]",
		Short: "Schedule a module's replicas on suitable nodes; the next push deploys them",
		Long: "Schedule a module's replicas on suitable nodes, and reschedule them when nodes leave. A node runs\n" +
			"at most one replica of a module. Deploy the result with 'mesh deploy' or 'mesh push --behind'.\n\n" +
			"Run the command again to change the replica count, settings or requirements. Replicas that still\n" +
			"fit are not moved. Requirement flags such as --cpu and --where are replaced as a set: specifying\n" +
			"one resets the others.\n\n" +
			"--explain changes nothing. It shows how well each node suits one additional replica. If you also\n" +
			"change the requirements, it shows how well each node suits the first existing replica.\n\n" +
			"By default, a replica reserves its containers' limits; a container without limits counts as 0.05\n" +
			"cores and 64 MiB. --from applies to new replicas, so a future time is refused if all have started. A\n" +
			"change that fits nowhere is refused too.",
		Example: "  mesh place shop --replicas 3 --where stage=prod --spread zone\n" +
			"  mesh place shop --cpu 2 --memory 4G --explain",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in, err := flags.parse(cmd, args[0])
			if err != nil {
				return err
			}
			if explain {
				return callAndPrint(a, cmd, api.PlacementExplain, in, func(out api.ExplainOut) { a.printPlacementScores(in.Module, out) })
			}
			return callAndPrint(a, cmd, api.PlacementPut, in, func(out api.PlaceOut) { a.printPlacementResult(in, out) })
		},
	}
	flags.addTo(command)
	command.Flags().BoolVar(&explain, "explain", false,
		"show which nodes could run a replica and how the scheduler scores them, without changing anything")
	return command
}

func (a *app) printPlacementResult(in api.PlaceIn, out api.PlaceOut) {
	var nodes []string
	var waiting []api.Reservation
	nextStep := hint.Apply(in.Module) + " deploys it"
	if in.At != "" || in.Latest {
		nextStep = hint.ReleaseBuild(in.Module) + " deploys it"
	}
	for _, r := range out.Reservations {
		if r.State == api.ReservationBooked {
			nextStep = "a push deploys it after " + r.Wanted.From.Local().Format(time.DateTime)
		}
		for _, allocation := range r.Allocations {
			nodes = append(nodes, allocation.Node)
		}
		if len(r.Allocations) == 0 {
			waiting = append(waiting, r)
		}
	}
	slices.Sort(nodes)
	switch {
	case len(out.Reservations) == 0 && len(out.ByHand) > 0: // only manual assignments remain, and they are printed after this switch
	case len(out.Reservations) == 0:
		fmt.Fprintf(a.stdout, "%s has no replicas left; %s removes it from its nodes\n", in.Module, hint.RemoveReplicas(in.Module))
	case len(nodes) > 0:
		fmt.Fprintf(a.stdout, "%s is placed on %s; %s\n", in.Module, strings.Join(nodes, ", "), nextStep)
	}
	if len(waiting) > 0 {
		fmt.Fprintf(a.stdout, "%d of %d pending: %s\n", len(waiting), len(out.Reservations), cmp.Or(waiting[0].Reason, "waiting for the scheduler"))
		where := in.Module
		if in.Pool != "" {
			where += " --pool " + in.Pool
		}
		fmt.Fprintf(a.stdout, "  pending replicas are placed as soon as they fit; mesh place %s --explain shows the result for each node\n", where)
	}
	if in.Heal != nil && *in.Heal && len(out.Reservations) > 0 {
		fmt.Fprintln(a.stdout, "the heal policy is on: a lost replica is replaced automatically, unless it is stateful")
	}
	if len(out.ByHand) > 0 {
		fmt.Fprintf(a.stdout, "%s stays on %s as a manual assignment, which is not counted as a replica; mesh unassign %s --node %s removes it\n",
			in.Module, strings.Join(out.ByHand, ", "), in.Module, out.ByHand[0])
	}
}

// printPlacementScores prints each node's fit and scores, eligible nodes first, and the formula for the
// total.
func (a *app) printPlacementScores(module string, out api.ExplainOut) {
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
		fmt.Fprintf(a.stdout, "%s fits on none of %s:\n\n", module, pluralize(len(out.Nodes), "node"))
	case fits == 1:
		fmt.Fprintf(a.stdout, "%s fits on 1 of %s:\n\n", module, pluralize(len(out.Nodes), "node"))
	default:
		fmt.Fprintf(a.stdout, "%s fits on %d of %s; the scheduler picks one of the best %d:\n\n",
			module, fits, pluralize(len(out.Nodes), "node"), min(fits, out.TopN))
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
			note = fmt.Sprintf(" ranked lower: its spread group already has %d%s", n.Peers, note)
		}
		if n.Filter != "" {
			row[1], note = "no", placement.Rejected{Filter: n.Filter, Reason: n.Reason}.Words()
			if n.Detail != "" {
				note += " (" + n.Detail + ")"
			}
		}
		if fits > 0 {
			row = append(row, formatScore(n.Total, n.Filter == ""))
			for _, id := range scorers {
				row = append(row, formatScore(n.Scores[id], n.Filter == ""))
			}
		}
		rows = append(rows, append(row, strings.TrimSpace(note)))
	}
	printTable(a.stdout, "there are no nodes", heading, rows)
	if fits == 0 {
		return
	}
	var weights []string
	for _, id := range scorers {
		weights = append(weights, fmt.Sprintf("%s × %g", id, out.Weights[id]))
	}
	fmt.Fprintf(a.stdout, "\nTOTAL is %s.\n", strings.Join(weights, " + "))
}

func formatScore(n float64, fits bool) string {
	if !fits {
		return "-"
	}
	return strconv.FormatFloat(n, 'f', 2, 64)
}
