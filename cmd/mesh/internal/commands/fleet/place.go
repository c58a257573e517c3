package fleet

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/placeflags"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
)

func placeCommand(a *cli.App) *cobra.Command {
	var flags placeflags.PlacementFlags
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
			in, err := flags.Parse(cmd, args[0])
			if err != nil {
				return err
			}
			if explain {
				return cli.CallAndPrint(a, cmd, api.PlacementExplain, in, func(out api.ExplainOut) { printPlacementScores(a, in.Module, out) })
			}
			return cli.CallAndPrint(a, cmd, api.PlacementPut, in, func(out api.PlaceOut) { printPlacementResult(a, in, out) })
		},
	}
	flags.AddTo(command)
	command.Flags().BoolVar(&explain, "explain", false,
		"show which nodes could run a replica and how the scheduler scores them, without changing anything")
	return command
}

func printPlacementResult(a *cli.App, in api.PlaceIn, out api.PlaceOut) {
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
		fmt.Fprintf(a.Stdout, "%s has no replicas left; %s removes it from its nodes\n", in.Module, hint.RemoveReplicas(in.Module))
	case len(nodes) > 0:
		fmt.Fprintf(a.Stdout, "%s is placed on %s; %s\n", in.Module, strings.Join(nodes, ", "), nextStep)
	}
	if len(waiting) > 0 {
		fmt.Fprintf(a.Stdout, "%d of %d pending: %s\n", len(waiting), len(out.Reservations), cmp.Or(waiting[0].Reason, "waiting for the scheduler"))
		where := in.Module
		if in.Pool != "" {
			where += " --pool " + in.Pool
		}
		fmt.Fprintf(a.Stdout, "  pending replicas are placed as soon as they fit; mesh place %s --explain shows the result for each node\n", where)
	}
	if in.Heal != nil && *in.Heal && len(out.Reservations) > 0 {
		fmt.Fprintln(a.Stdout, "the heal policy is on: a lost replica is replaced automatically, unless it is stateful")
	}
	if len(out.ByHand) > 0 {
		fmt.Fprintf(a.Stdout, "%s stays on %s as a manual assignment, which is not counted as a replica; mesh unassign %s --node %s removes it\n",
			in.Module, strings.Join(out.ByHand, ", "), in.Module, out.ByHand[0])
	}
}

// printPlacementScores prints each node's fit and scores, eligible nodes first, and the formula for the
// total.
func printPlacementScores(a *cli.App, module string, out api.ExplainOut) {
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
		fmt.Fprintln(a.Stdout, out.Message)
		return
	case fits == 0:
		fmt.Fprintf(a.Stdout, "%s fits on none of %s:\n\n", module, cli.Pluralize(len(out.Nodes), "node"))
	case fits == 1:
		fmt.Fprintf(a.Stdout, "%s fits on 1 of %s:\n\n", module, cli.Pluralize(len(out.Nodes), "node"))
	default:
		fmt.Fprintf(a.Stdout, "%s fits on %d of %s; the scheduler picks one of the best %d:\n\n",
			module, fits, cli.Pluralize(len(out.Nodes), "node"), min(fits, out.TopN))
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
	cli.PrintTable(a.Stdout, "there are no nodes", heading, rows)
	if fits == 0 {
		return
	}
	var weights []string
	for _, id := range scorers {
		weights = append(weights, fmt.Sprintf("%s × %g", id, out.Weights[id]))
	}
	fmt.Fprintf(a.Stdout, "\nTOTAL is %s.\n", strings.Join(weights, " + "))
}

func formatScore(n float64, fits bool) string {
	if !fits {
		return "-"
	}
	return strconv.FormatFloat(n, 'f', 2, 64)
}
