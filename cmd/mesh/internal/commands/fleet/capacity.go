package fleet

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func capacityCommand(a *cli.App) *cobra.Command {
	var in api.CapacityIn
	root := &cobra.Command{
		Use:   "capacity [--pool POOL]",
		Short: "Show each node's unreserved and unused CPU, memory and disk, and the devices and ports in use",
		Long: "Show each node's unreserved and unused CPU, memory and disk. The scheduler places replicas by what is\n" +
			"unreserved. Unused is measured on the node, and also reflects programs that reserved nothing.\n\n" +
			"The table also shows which module or reservation holds each device, port and exclusive role.\n" +
			"For CPU and memory reservations, use 'mesh reservation ls --node NODE'.\n" +
			"For manual assignments, use 'mesh node show NODE'.",
		Example: "  mesh capacity --pool training",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error { return showCapacity(ctx, a, client, in) })
		},
	}
	root.Flags().StringVar(&in.Pool, "pool", "", "show only the nodes of this pool")
	var filter api.CapacityIn
	moves := &cobra.Command{
		Use:     "moves [--pool POOL]",
		Short:   "Suggest better nodes for the replicas scheduled by 'mesh place', without moving them",
		Example: "  mesh capacity moves",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.CallAndPrint(a, cmd, api.PlacementRebalance, filter, func(out api.RebalanceOut) {
				rows := [][]string{}
				for _, m := range out.Moves {
					rows = append(rows, []string{m.Module, m.From, m.To, fmt.Sprintf("+%.2f", m.Gain), m.Reservation})
				}
				cli.PrintTable(a.Stdout, "no moves to suggest", []string{"MODULE", "NODE", "SUGGESTED NODE", "SCORE", "RESERVATION"}, rows)
			})
		},
	}
	moves.Flags().StringVar(&filter.Pool, "pool", "", "consider only the replicas in this node pool")
	root.AddCommand(moves, capacityUsageCommand(a))
	return root
}

// nodeHeadroom adds measurements to a node's capacity, whose field Used holds the reserved amounts.
type nodeHeadroom struct {
	api.NodeCapacity
	Unused api.Use `json:"unused,omitzero"`
}

func showCapacity(ctx context.Context, a *cli.App, client api.Caller, in api.CapacityIn) error {
	capacity, err := api.CapacityShow.Do(ctx, client, in)
	if err != nil {
		return err
	}
	usage, err := api.UsageNodes.Do(ctx, client, api.NodeUsageIn{})
	if api.HasCode(err, api.CodeForbidden) {
		fmt.Fprintln(a.Stderr, "unused amounts are not shown:", err)
	} else if err != nil {
		return err
	}
	unused := map[string]api.Use{}
	for _, n := range usage.Nodes {
		unused[n.Node] = api.Use{
			CPU: remainder(n.Total.CPU, n.Used.CPU), Memory: remainder(n.Total.Memory, n.Used.Memory), Disk: remainder(n.Total.Disk, n.Used.Disk),
		}
	}
	nodes := make([]nodeHeadroom, len(capacity.Nodes))
	for i, n := range capacity.Nodes {
		nodes[i] = nodeHeadroom{n, unused[n.Node]}
	}
	return a.PrintResult(map[string]any{"nodes": nodes}, func() { printCapacity(a, nodes) })
}

func remainder(total, used *int64) *int64 {
	if total == nil || used == nil {
		return nil
	}
	return new(max(0, *total-*used))
}

func formatHeadroom(total, reserved int64, unused *int64, format func(int64) string) string {
	if total == 0 {
		return "-"
	}
	text := format(total-reserved) + " of " + format(total) + " unreserved"
	if unused != nil {
		text += "\n" + format(*unused) + " unused"
	}
	return text
}

func printCapacity(a *cli.App, nodes []nodeHeadroom) {
	rows := [][]string{}
	for _, n := range nodes {
		devices, held := map[string][2]int{}, []string{}
		for _, d := range n.Devices {
			freeAndTotal := devices[d.Class]
			freeAndTotal[1]++
			if d.By == "" {
				freeAndTotal[0]++
			} else {
				line := d.Name + " by " + d.By
				if !d.Until.IsZero() {
					line += " until " + d.Until.Local().Format(time.DateTime)
				}
				held = append(held, line)
			}
			devices[d.Class] = freeAndTotal
		}
		var counts []string
		for _, class := range slices.Sorted(maps.Keys(devices)) {
			counts = append(counts, fmt.Sprintf("%d of %d %s", devices[class][0], devices[class][1], class))
		}
		for _, c := range n.Claims {
			held = append(held, c.Claim+" by "+c.By)
		}
		name := n.Node
		if n.Closed != "" {
			// The API describes a node that has sent no report as "never heard of", and that text cannot
			// change for compatibility reasons. Print "never reported" instead.
			name += " (" + strings.Replace(n.Closed, "never heard of", "never reported", 1) + ")"
		}
		if n.By != "" {
			held = append(held, "the whole node by "+n.By)
		}
		rows = append(rows, []string{
			name, formatHeadroom(n.Total.CPU, n.Used.CPU, n.Unused.CPU, cli.FormatCores),
			formatHeadroom(n.Total.Memory, n.Used.Memory, n.Unused.Memory, cli.FormatBinaryBytes),
			formatHeadroom(n.Total.Disk, n.Used.Disk, n.Unused.Disk, cli.FormatBinaryBytes),
			cli.OrDash(strings.Join(counts, "\n")), cli.OrDash(strings.Join(held, "\n")),
		})
	}
	cli.PrintTable(a.Stdout, "there are no nodes", []string{"NODE", "CORES", "MEMORY", "DISK", "DEVICES FREE", "CLAIMS"}, rows)
}
