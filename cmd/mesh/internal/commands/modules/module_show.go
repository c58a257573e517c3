package modules

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func moduleShowCommand(a *cli.App) *cobra.Command {
	var source bool
	command := &cobra.Command{
		Use:     "show MODULE",
		Short:   "Show a module's source, build, release, routes, containers and settings",
		Example: "  mesh module show shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if source {
				return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					return showModuleSource(ctx, a, client, args[0])
				})
			}
			return cli.CallAndPrint(a, cmd, api.ModuleShow, api.ModuleRef{Module: args[0]}, func(m api.ModuleDetail) { printModuleDetail(a, m) })
		},
	}
	command.Flags().BoolVar(&source, "source", false, "print the module.json that the mesh keeps for a launched snapshot, image or git URL")
	return command
}

func showModuleSource(ctx context.Context, a *cli.App, client *apiclient.Client, name string) error {
	module, err := api.ModuleShow.Do(ctx, client, api.ModuleRef{Module: name})
	if err != nil {
		return err
	}
	kept, err := api.RepositoryGenerated.Do(ctx, client, api.RepositoryRef{URL: module.Repository})
	if err != nil {
		return err
	}
	if kept.Files[moduleFile] == "" {
		return &cli.ExitError{Code: cli.ExitFailed, Message: name + " has its module.json in " + cli.FormatRepositoryAndPath(module.Repository, module.Path)}
	}
	return a.PrintResult(kept, func() { fmt.Fprint(a.Stdout, kept.Files[moduleFile]) })
}

func printModuleDetail(a *cli.App, m api.ModuleDetail) {
	printField(a, "module", m.Module)
	printField(a, "description", m.Description)
	printField(a, "environment", m.Environment)
	printField(a, "health", strings.Join(slices.Compact([]string{m.Health, cli.ShortHashes(m.Summary)}), ": "))
	if m.Problem != nil {
		printField(a, "cause", m.Problem.Cause)
		printField(a, "output", m.Problem.Fault.Output)
	}
	printField(a, "suspended", m.Suspended)
	printField(a, "next", m.Next)
	printModuleDelivery(a, m.ModuleSummary)
	for _, route := range m.Routes {
		printField(a, "route", route.Host+route.Path)
	}
	printField(a, "provides", strings.Join(m.Provides, ", "))
	for _, edge := range m.Requires {
		printField(a, "requires", edge.Provision+" from "+cmp.Or(strings.Join(edge.Providers, ", "), "no module"))
	}
	printField(a, "required by", strings.Join(m.Dependents, ", "))

	running := slices.DeleteFunc(slices.Clone(m.Resources), func(r api.DeployedResource) bool {
		return r.Type != schema.TypeContainer && r.Type != schema.TypeService
	})
	if len(running) > 0 {
		fmt.Fprintln(a.Stdout)
		commits := map[string]api.Commit{}
		if m.Deployed != nil {
			commits[m.Deployed.Commit.Hash] = m.Deployed.Commit
		}
		views.PrintResources(a, running, commits)
	}
	if len(m.Settings) > 0 {
		fmt.Fprintln(a.Stdout)
		printModuleSettings(a, m.Settings)
	}
}

// printModuleDelivery prints a module's path from its newest commit to its replicas.
func printModuleDelivery(a *cli.App, m api.ModuleSummary) {
	printField(a, "source", cli.FormatRepositoryAndPath(m.Repository, m.Path))
	if m.Commit != nil {
		printField(a, "commit", cli.DescribeCommit(*m.Commit))
	}
	if b := m.Build; b != nil {
		printField(a, "build", fmt.Sprintf("%s %s, requested %s", cli.ShortID(b.ID), b.State, cli.TimeAgo(b.Requested)))
	}
	if r := m.Release; r != nil {
		printField(a, "release", fmt.Sprintf("%s: %s (%s, %s)", r.Name(), r.DescribeState(), views.StartedBy(*r), cli.TimeAgo(r.Created)))
	}
	if m.Deployed != nil {
		printField(a, "deployed", cli.DescribeCommit(m.Deployed.Commit))
	}
	if len(m.Replicas.Nodes) > 0 {
		printField(a, "replicas", views.FormatReady(m.Replicas)+" ready")
	}
	for _, r := range m.Replicas.Nodes {
		if r.State != api.ReplicaReady {
			printField(a, "replica", strings.TrimSuffix(strings.TrimSpace(r.Node+" "+r.State)+": "+cli.FirstLine(r.Message), ": "))
		}
	}
}

func printModuleSettings(a *cli.App, settings []api.ModuleSetting) {
	rows := make([][]string, len(settings))
	for i, s := range settings {
		nodesByValue := map[string][]string{}
		for _, node := range slices.Sorted(maps.Keys(s.Values)) {
			nodesByValue[s.Values[node]] = append(nodesByValue[s.Values[node]], node)
		}
		var values []string
		for _, value := range slices.Sorted(maps.Keys(nodesByValue)) {
			values = append(values, value+" on "+strings.Join(nodesByValue[value], ","))
		}
		rows[i] = []string{s.Name, s.Type, cli.OrDash(string(s.Default)), cli.OrDash(strings.Join(values, "\n"))}
	}
	cli.PrintTable(a.Stdout, "no settings", []string{"SETTING", "TYPE", "DEFAULT", "SET TO"}, rows)
}

// printField prints a label and its value, unless the value is empty.
func printField(a *cli.App, label, value string) {
	const width = 12
	if value = strings.TrimSpace(value); value != "" {
		fmt.Fprintf(a.Stdout, "%-*s %s\n", width, label, strings.ReplaceAll(value, "\n", "\n"+strings.Repeat(" ", width+1)))
	}
}
