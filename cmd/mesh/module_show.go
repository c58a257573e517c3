package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func (a *app) moduleShowCommand() *cobra.Command {
	var source bool
	command := &cobra.Command{
		Use:     "show MODULE",
		Short:   "Show a module's source, build, release, routes, containers and settings",
		Example: "  mesh module show shop",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if source {
				return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
					return a.showModuleSource(ctx, client, args[0])
				})
			}
			err := callAndPrint(a, cmd, api.ModuleShow, api.ModuleRef{Module: args[0]}, a.printModuleDetail)
			if isMissingMethod(err, api.ModuleShow) {
				return controllerTooOldError("mesh module show", "mesh why "+args[0]+" explains the module's state")
			}
			return err
		},
	}
	command.Flags().BoolVar(&source, "source", false, "print the module.json that the mesh keeps for a launched snapshot, image or git URL")
	return command
}

func (a *app) showModuleSource(ctx context.Context, client *apiclient.Client, name string) error {
	module, err := api.ModuleShow.Do(ctx, client, api.ModuleRef{Module: name})
	if err != nil {
		return err
	}
	kept, err := api.RepositoryGenerated.Do(ctx, client, api.RepositoryRef{URL: module.Repository})
	if err != nil {
		return err
	}
	if kept.Files[moduleFile] == "" {
		return &exitError{code: exitFailed, message: name + " has its module.json in " + formatRepositoryAndPath(module.Repository, module.Path)}
	}
	return a.printResult(kept, func() { fmt.Fprint(a.stdout, kept.Files[moduleFile]) })
}

func (a *app) printModuleDetail(m api.ModuleDetail) {
	a.printField("module", m.Module)
	a.printField("description", m.Description)
	a.printField("environment", m.Environment)
	a.printField("health", strings.Join(slices.Compact([]string{m.Health, shortHashes(m.Summary)}), ": "))
	if m.Problem != nil {
		a.printField("cause", m.Problem.Cause)
		a.printField("output", m.Problem.Fault.Output)
	}
	a.printField("suspended", m.Suspended)
	a.printField("next", m.Next)
	a.printModuleDelivery(m.ModuleSummary)
	for _, route := range m.Routes {
		a.printField("route", route.Host+route.Path)
	}
	a.printField("provides", strings.Join(m.Provides, ", "))
	for _, edge := range m.Requires {
		a.printField("requires", edge.Provision+" from "+cmp.Or(strings.Join(edge.Providers, ", "), "no module"))
	}
	a.printField("required by", strings.Join(m.Dependents, ", "))

	running := slices.DeleteFunc(slices.Clone(m.Resources), func(r api.DeployedResource) bool {
		return r.Type != schema.TypeContainer && r.Type != schema.TypeService
	})
	if len(running) > 0 {
		fmt.Fprintln(a.stdout)
		commits := map[string]api.Commit{}
		if m.Deployed != nil {
			commits[m.Deployed.Commit.Hash] = m.Deployed.Commit
		}
		a.printResources(running, commits)
	}
	if len(m.Settings) > 0 {
		fmt.Fprintln(a.stdout)
		a.printModuleSettings(m.Settings)
	}
}

// printModuleDelivery prints a module's path from its newest commit to its replicas.
func (a *app) printModuleDelivery(m api.ModuleSummary) {
	a.printField("source", formatRepositoryAndPath(m.Repository, m.Path))
	if m.Commit != nil {
		a.printField("commit", describeCommit(*m.Commit))
	}
	if b := m.Build; b != nil {
		a.printField("build", fmt.Sprintf("%s %s, requested %s", shortID(b.ID), b.State, timeAgo(b.Requested)))
	}
	if r := m.Release; r != nil {
		a.printField("release", fmt.Sprintf("%s: %s (%s, %s)", r.Name(), r.DescribeState(), startedBy(*r), timeAgo(r.Created)))
	}
	if m.Deployed != nil {
		a.printField("deployed", describeCommit(m.Deployed.Commit))
	}
	if len(m.Replicas.Nodes) > 0 {
		a.printField("replicas", formatReady(m.Replicas)+" ready")
	}
	for _, r := range m.Replicas.Nodes {
		if r.State != api.ReplicaReady {
			a.printField("replica", strings.TrimSuffix(strings.TrimSpace(r.Node+" "+r.State)+": "+firstLine(r.Message), ": "))
		}
	}
}

func (a *app) printModuleSettings(settings []api.ModuleSetting) {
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
		rows[i] = []string{s.Name, s.Type, orDash(string(s.Default)), orDash(strings.Join(values, "\n"))}
	}
	printTable(a.stdout, "no settings", []string{"SETTING", "TYPE", "DEFAULT", "SET TO"}, rows)
}

// printField prints a label and its value, unless the value is empty.
func (a *app) printField(label, value string) {
	const width = 12
	if value = strings.TrimSpace(value); value != "" {
		fmt.Fprintf(a.stdout, "%-*s %s\n", width, label, strings.ReplaceAll(value, "\n", "\n"+strings.Repeat(" ", width+1)))
	}
}

// shortCommit abbreviates a commit's hash or, if it is a snapshot, that of its checkout.
func shortCommit(hash string, description api.Commit) string {
	if description.Head != "" {
		return description.Label()
	}
	return shortID(hash)
}

func describeCommit(c api.Commit) string {
	text := strings.TrimSpace(shortCommit(c.Hash, c) + " " + c.Subject)
	if c.Author != "" {
		text += " (" + c.Author + ", " + timeAgo(c.At) + ")"
	}
	return text
}
