package inspect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/meshjson"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func statusCommand(a *cli.App) *cobra.Command {
	var module cmdline.ModuleFlag
	var all bool
	command := &cobra.Command{
		Use:   "status [MODULE | NODE]",
		Short: "Show the state of the whole mesh, of a module's replicas or of a node",
		Long: "Show the state of the whole mesh, of a module's replicas or of a node.\n\n" +
			"A module is \"ok\" only while every replica serves the version that it should. It is \"failing\" while a\n" +
			"replica is unhealthy or keeps crashing, \"unknown\" while one of its nodes is unreachable, \"degraded\" if\n" +
			"a replica has no node or a scheduled job fails, \"blocked\" while it is held back, \"pending\" until a\n" +
			"change has reached all its nodes, and \"idle\" if it has none. A replica is:\n\n" +
			"    ready        reported healthy, possibly in the previous version\n" +
			"    starting     deployed, but has not passed its health check yet\n" +
			"    failing      crashing, unhealthy or unable to start\n" +
			"    pending      assigned to the node, but not deployed\n" +
			"    unreachable  on a node that has not reported for 35 seconds; it may still be serving\n" +
			"    unplaced     without a node that fits\n" +
			"    delayed      waiting for its start time\n" +
			"    stopped      stopped by an operator",
		Example: "  mesh status\n  mesh status shop",
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := module.CheckArgs(args); err != nil {
				return err
			}
			if len(args) == 0 {
				return cli.CallAndPrint(a, cmd, api.SystemStatus, api.None{}, func(status api.Status) { printStatus(a, status, all) })
			}
			if all {
				return cli.UsageError("--all applies to the whole mesh: omit %s", args[0])
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return module.Dispatch(ctx, client, args[0],
					func() error {
						return cli.PrintCall(ctx, a, client, api.NodeShow, api.NodeRef{Node: args[0]}, func(out api.NodeShowOut) { views.PrintNode(a, out) })
					},
					func() error { return showModuleStatus(ctx, a, client, args[0]) })
			})
		},
	}
	module.AddTo(command)
	command.Flags().BoolVar(&all, "all", false, "also list the unused modules that came with Mesh, as JSON output always does")
	return command
}

func printStatus(a *cli.App, status api.Status, all bool) {
	fmt.Fprintf(a.Stdout, "mesh %s, version %s, %d in the build queue\n\n", status.Mesh, cli.ShortHashes(status.Version), status.Queue)
	if status.Rehearsal {
		fmt.Fprint(a.Stdout, "this mesh is a rehearsal: it has no outbound network, and runs no backups, scheduled jobs or alerts\n\n")
	}
	views.WarnIfCatalogueDown(a, status.Catalogue)
	views.PrintNodes(a, status.Nodes, false)
	fmt.Fprintln(a.Stdout)
	rows := make([][]string, 0, len(status.Modules))
	parts := splitStatusByModule(status)
	for _, m := range status.Modules {
		part := parts[m.Module]
		health := healthOf(part, m)
		if health.Unused && !all {
			continue
		}
		ready := views.FormatReady(replicasOf(part, m.Module))
		commit := cli.ShortCommit(m.BuiltFrom, status.Commits[m.BuiltFrom])
		if serving := health.Deployed; serving != nil && serving.Manifest != m.Digest {
			m.Digest = serving.Manifest
			commit = cli.ShortCommit(serving.Commit.Hash, serving.Commit)
		} else if pin := commonPin(m, part.Nodes); serving == nil && pin != nil && pin.At != m.Digest {
			pinned := status.PinnedCommits[pin.At]
			m.Digest = pin.At
			commit = cli.ShortCommit(pinned.Hash, pinned)
		}
		rows = append(rows, []string{m.Module, health.State, ready, cli.ShortID(m.Digest), commit, formatNodeNames(m.Nodes), healthNote(health)})
	}
	cli.PrintTable(a.Stdout, "no modules", []string{"MODULE", "STATE", "READY", "MANIFEST", "COMMIT", "NODES", "NOTE"}, rows)
	if hidden := len(status.Modules) - len(rows); hidden > 0 {
		fmt.Fprintf(a.Stdout, "unused modules that came with Mesh: %d; mesh status --all lists them\n", hidden)
	}
	fmt.Fprintln(a.Stdout)
	views.PrintRepositories(a, status.Repositories)
	meshjson.PrintMeshJSONDifferences(a, status.State)
	views.PrintWebhookCounts(a, "\nwebhooks that match no watched repository:", status.Notices)
	fmt.Fprintln(a.Stdout)
	if status.Limited {
		fmt.Fprintln(a.Stdout, "builders, and anything else outside your role, are not shown")
		return
	}
	views.PrintBuilders(a, status.Builders)
}

// splitStatusByModule returns each module's nodes, replicas and health, so that a module need not search those of the whole mesh.
func splitStatusByModule(status api.Status) map[string]api.Status {
	parts := map[string]api.Status{}
	for i, replicas := range status.Replicas {
		parts[replicas.Module] = api.Status{Replicas: status.Replicas[i : i+1]}
	}
	for i, health := range status.Health {
		part := parts[health.Module]
		part.Health = status.Health[i : i+1]
		parts[health.Module] = part
	}
	for _, node := range status.Nodes {
		for _, on := range node.Modules {
			part := parts[on.Module]
			part.Nodes = append(part.Nodes, node)
			parts[on.Module] = part
		}
	}
	return parts
}

// formatNodeNames lists a module's nodes. It shortens a long list, which would widen every row of the table.
func formatNodeNames(nodes []string) string {
	const shown = 8
	return cli.OrDash(shortlist.Join(nodes, ",", shown))
}

// commonPin returns the pin that all of a module's nodes have, or nil.
func commonPin(m api.ModuleStatus, nodes []api.Node) *api.Pin {
	for _, node := range nodes {
		if on := node.On(m.Module); on != nil && on.Pin != nil && len(nodesWithPin(nodes, m.Module, *on.Pin)) == len(m.Nodes) {
			return on.Pin
		}
	}
	return nil
}

func nodesWithPin(nodes []api.Node, module string, pin api.Pin) (names []string) {
	for _, node := range nodes {
		if on := node.On(module); on != nil && on.Pin != nil && *on.Pin == pin {
			names = append(names, node.Name)
		}
	}
	return names
}

func whyCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "why MODULE [NODE]",
		Short:   "Explain a module's current state and suggest the next step",
		Example: "  mesh why shop n1",
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := api.WhyIn{Module: args[0]}
			if len(args) == 2 {
				in.Node = args[1]
			}
			return cli.CallAndPrint(a, cmd, api.ModuleWhy, in, func(why api.WhyOut) { printWhy(a, why) })
		},
	}
}

func printWhy(a *cli.App, why api.WhyOut) {
	var printed []string // outputs
	if health := why.Health; health != nil {
		fmt.Fprintf(a.Stdout, "%s: %s\n", health.Module, health.State)
		printExplanation(a, *health)
		fmt.Fprintln(a.Stdout)
		if health.Problem != nil {
			printed = append(printed, health.Problem.Fault.Output)
		}
	}
	rows := make([][]string, 0, len(why.Facts))
	for _, fact := range why.Facts {
		mark, details := "", cli.ShortHashes(fact.Message)
		if !fact.OK {
			mark = "!"
		}
		if output := fact.Fault.Output; !slices.Contains(printed, output) {
			details, printed = schema.JoinOutput(details, output), append(printed, output)
		}
		rows = append(rows, []string{fact.Fact, mark, cli.TimeAgoOrDash(fact.At), details})
	}
	cli.PrintTable(a.Stdout, "nothing is known", []string{"FACT", "", "WHEN", "DETAILS"}, rows)
	if why.Next != "" {
		fmt.Fprintln(a.Stdout, "\nnext: "+why.Next)
	}
}

func doctorCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "doctor",
		Short:   "Check the control plane and the modules for problems, and suggest fixes",
		Example: "  mesh doctor",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				check, err := api.SystemSelfCheck.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				err = a.PrintResult(check, func() { printFindings(a, check.Findings) })
				if err == nil && !check.OK {
					return cli.SilentExit(cli.ExitFailed)
				}
				return err
			})
		},
	}
}

// printFindings prints each finding on several lines, because a table would push the fix off the screen.
func printFindings(a *cli.App, findings []api.Finding) {
	if len(findings) == 0 {
		fmt.Fprintln(a.Stdout, "nothing is wrong")
	}
	for _, f := range sortBySeverity(findings) {
		fmt.Fprintf(a.Stdout, "%-8s %s\n         %s\n", f.Severity, f.Check, strings.ReplaceAll(cli.ShortHashes(f.Message), "\n", "\n         "))
		if f.Fix != "" {
			fmt.Fprintf(a.Stdout, "         fix: %s\n", f.Fix)
		}
	}
}

func sortBySeverity(findings []api.Finding) []api.Finding {
	order := []string{"error", "warning", "info"}
	return slices.SortedStableFunc(slices.Values(findings), func(a, b api.Finding) int {
		return slices.Index(order, a.Severity) - slices.Index(order, b.Severity)
	})
}
