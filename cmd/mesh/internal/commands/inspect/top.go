package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// topOptions holds the flags that `mesh top` shares with its subcommands.
type topOptions struct {
	sort  string
	watch bool
}

// topView reads one table of `mesh top`, and returns it as a value for -o json and as text.
type topView func(context.Context, api.Caller) (result any, printText func(io.Writer), err error)

func topCommand(a *cli.App) *cobra.Command {
	var options topOptions
	var node string
	runNodes := func(cmd *cobra.Command, nodes []string) error {
		return runTop(a, cmd, options, []string{"cpu", "memory", "disk", "name"}, options.nodesView(nodes))
	}
	workloadSorts := []string{"cpu", "memory", "name"}
	root := &cobra.Command{
		Use:   "top [MODULE] [--sort KEY] [--watch]",
		Short: "Show the CPU, memory and disk that nodes, modules and containers use",
		Long: "Show the CPU, memory and disk that nodes use, or with a module or subcommand, what modules and containers use.\n" +
			"Hosts report every 15 seconds. A dash marks a value that was not measured.\n" +
			"For the amounts that are reserved, use 'mesh capacity'.",
		Example: "  mesh top\n  mesh top modules --sort memory\n  mesh top shop --watch",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return runNodes(cmd, nil)
			}
			return runTop(a, cmd, options, workloadSorts, options.containersView(api.WorkloadUsageIn{Module: args[0]}))
		},
	}
	nodes := &cobra.Command{
		Use:     "nodes [NODE…]",
		Aliases: []string{"node"},
		Short:   "Show the CPU, memory and disk use of nodes, sorted by the share that is used",
		Example: "  mesh top nodes --sort disk",
		Args:    cobra.ArbitraryArgs,
		RunE:    runNodes,
	}
	modules := &cobra.Command{
		Use:     "modules [MODULE] [--node NODE]",
		Aliases: []string{"module"},
		Short:   "Show the CPU and memory use of modules, summed over their containers and services",
		Example: "  mesh top modules --node n1",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return runTop(a, cmd, options, workloadSorts, options.modulesView(api.WorkloadUsageIn{Module: strings.Join(args, ""), Node: node}))
		},
	}
	containers := &cobra.Command{
		Use:     "containers [MODULE] [--node NODE]",
		Aliases: []string{"container"},
		Short:   "Show the CPU and memory use of each container and service, and its limits",
		Example: "  mesh top containers shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return runTop(a, cmd, options, workloadSorts, options.containersView(api.WorkloadUsageIn{Module: strings.Join(args, ""), Node: node}))
		},
	}
	for _, cmd := range []*cobra.Command{modules, containers} {
		cmd.Flags().StringVar(&node, "node", "", "show only what runs on this node")
	}
	for _, cmd := range []*cobra.Command{root, nodes, modules, containers} {
		cmd.Flags().StringVar(&options.sort, "sort", "cpu", "sort by cpu, memory, disk (nodes only) or name")
		cmd.Flags().BoolVarP(&options.watch, "watch", "w", false, "refresh until interrupted; with -o json, print one line per refresh")
	}
	root.AddCommand(nodes, modules, containers)
	return root
}

// topRefreshInterval is shorter than the hosts' report interval, because their reports are not aligned.
const topRefreshInterval = 5 * time.Second

func runTop(a *cli.App, cmd *cobra.Command, options topOptions, sorts []string, view topView) error {
	if !slices.Contains(sorts, options.sort) {
		return cli.UsageError("--sort %s: expected one of %s", options.sort, strings.Join(sorts, ", "))
	}
	show := func(ctx context.Context, client *apiclient.Client) error {
		result, printText, err := view(ctx, client)
		switch {
		case err != nil:
			return err
		case !options.watch:
			return a.PrintResult(result, func() { printText(a.Stdout) })
		case a.Output == "json":
			return json.NewEncoder(a.Stdout).Encode(result)
		}
		return a.Redraw(printText)
	}
	for {
		if err := a.WithClient(cmd, show); err != nil || !options.watch { // --timeout applies to each refresh
			return err
		}
		if !backoff.Sleep(cmd.Context(), topRefreshInterval) {
			return cmd.Context().Err()
		}
	}
}

func (o topOptions) nodesView(names []string) topView {
	return func(ctx context.Context, client api.Caller) (any, func(io.Writer), error) {
		out, err := api.UsageNodes.Do(ctx, client, api.NodeUsageIn{Nodes: names})
		if err != nil {
			return nil, nil, err
		}
		sortByUse(out.Nodes, func(n api.NodeUsage) float64 { return fraction(o.amount(n.Used), o.amount(n.Total)) })
		return out, func(w io.Writer) {
			var rows [][]string
			for _, n := range out.Nodes {
				rows = append(rows, []string{
					n.Node, formatUse(n.Used.CPU, n.Total.CPU, cli.FormatCores), formatUse(n.Used.Memory, n.Total.Memory, cli.FormatBinaryBytes),
					formatUse(n.Used.Disk, n.Total.Disk, cli.FormatBinaryBytes), cli.TimeAgo(n.At),
				})
			}
			cli.PrintTable(w, "no nodes are visible to your role; mesh top modules shows the use of your modules",
				[]string{"NODE", "CORES", "MEMORY", "DISK", "REPORTED"}, rows)
		}, nil
	}
}

func (o topOptions) containersView(filter api.WorkloadUsageIn) topView {
	return func(ctx context.Context, client api.Caller) (any, func(io.Writer), error) {
		out, err := api.UsageWorkloads.Do(ctx, client, filter)
		if err != nil {
			return nil, nil, err
		}
		sortByUse(out.Workloads, func(w api.WorkloadUsage) float64 { return orNegative(o.amount(w.Used)) })
		return out, func(w io.Writer) {
			var rows [][]string
			for _, c := range out.Workloads {
				rows = append(rows, []string{
					c.Module + "/" + c.Resource, c.Node, c.Phase, formatUse(c.Used.CPU, c.Limit.CPU, cli.FormatCores),
					formatUse(c.Used.Memory, c.Limit.Memory, cli.FormatBinaryBytes), strconv.Itoa(c.Restarts),
				})
			}
			cli.PrintTable(w, noWorkloadsMessage(filter), []string{"RESOURCE", "NODE", "STATE", "CORES", "MEMORY", "RESTARTS"}, rows)
		}, nil
	}
}

// moduleUsage sums the measured workloads of a module.
type moduleUsage struct {
	Module    string  `json:"module"`
	Nodes     int     `json:"nodes"`
	Workloads int     `json:"workloads"`
	Used      api.Use `json:"used"`
}

func (o topOptions) modulesView(filter api.WorkloadUsageIn) topView {
	return func(ctx context.Context, client api.Caller) (any, func(io.Writer), error) {
		out, err := api.UsageWorkloads.Do(ctx, client, filter)
		if err != nil {
			return nil, nil, err
		}
		modules := sumByModule(out.Workloads)
		sortByUse(modules, func(m moduleUsage) float64 { return orNegative(o.amount(m.Used)) })
		return map[string]any{"modules": modules}, func(w io.Writer) {
			var rows [][]string
			for _, m := range modules {
				rows = append(rows, []string{
					m.Module, strconv.Itoa(m.Nodes), strconv.Itoa(m.Workloads),
					formatUse(m.Used.CPU, nil, cli.FormatCores), formatUse(m.Used.Memory, nil, cli.FormatBinaryBytes),
				})
			}
			cli.PrintTable(w, noWorkloadsMessage(filter), []string{"MODULE", "NODES", "WORKLOADS", "CORES", "MEMORY"}, rows)
		}, nil
	}
}

// sumByModule expects the workloads to be sorted by module and node.
func sumByModule(workloads []api.WorkloadUsage) []moduleUsage {
	modules := []moduleUsage{}
	for i, w := range workloads {
		first := i == 0 || workloads[i-1].Module != w.Module
		if first {
			modules = append(modules, moduleUsage{Module: w.Module})
		}
		m := &modules[len(modules)-1]
		if first || workloads[i-1].Node != w.Node {
			m.Nodes++
		}
		m.Workloads++
		m.Used.CPU, m.Used.Memory = addMeasured(m.Used.CPU, w.Used.CPU), addMeasured(m.Used.Memory, w.Used.Memory)
	}
	return modules
}

func addMeasured(a, b *int64) *int64 {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return new(*a + *b)
}

func noWorkloadsMessage(filter api.WorkloadUsageIn) string {
	if filter.Module != "" {
		return fmt.Sprintf("no containers or services of %s on %s; see mesh status %[1]s, or for a node, mesh top nodes",
			filter.Module, cmp.Or(filter.Node, "a reachable node"))
	}
	return "no containers or services on " + cmp.Or(filter.Node, "a reachable node")
}

// amount returns the value to sort by. It is nil for all rows when sorting by name.
func (o topOptions) amount(use api.Use) *int64 {
	return map[string]*int64{"cpu": use.CPU, "memory": use.Memory, "disk": use.Disk}[o.sort]
}

// sortByUse puts the heaviest users first. Equal rows keep the controller's order, which is by name.
func sortByUse[T any](rows []T, use func(T) float64) {
	slices.SortStableFunc(rows, func(a, b T) int { return cmp.Compare(use(b), use(a)) })
}

// orNegative returns -1 for an unknown amount, so that it sorts after zero.
func orNegative(amount *int64) float64 {
	if amount == nil {
		return -1
	}
	return float64(*amount)
}

// fraction returns used/total, or -1 if either is unknown.
func fraction(used, total *int64) float64 {
	if used == nil || total == nil {
		return -1
	}
	return float64(*used) / float64(*total)
}

// formatUse returns a text such as "1GiB of 4GiB (25%)".
func formatUse(used, total *int64, format func(int64) string) string {
	switch {
	case used == nil:
		return "-"
	case total == nil:
		return format(*used)
	}
	return fmt.Sprintf("%s of %s (%.0f%%)", format(*used), format(*total), 100*fraction(used, total))
}
