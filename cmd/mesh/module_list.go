package main

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

var moduleHealths = []string{api.HealthProblem, api.HealthProgressing, api.HealthBehind, api.HealthLive, api.HealthIdle}

func (a *app) moduleListCommand() *cobra.Command {
	var in api.ModuleOverviewIn
	healths := strings.Join(moduleHealths, ", ")
	cmd := &cobra.Command{
		Use:     "ls [--health HEALTH] [--env NAME] [--search WORDS]",
		Short:   "List modules with their newest and deployed commits, problems first",
		Example: "  mesh module ls\n  mesh module ls --health problem -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if in.Health != "" && !slices.Contains(moduleHealths, in.Health) {
				return usageError("--health %s: expected one of %s", in.Health, healths)
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := listAllModules(ctx, client, in)
				if isMissingMethod(err, api.ModuleOverview) {
					return controllerTooOldError("mesh module ls", "mesh status lists the modules")
				}
				if err != nil {
					return err
				}
				return a.printResult(out, func() { a.printModuleSummaries(out.Modules) })
			})
		},
	}
	cmd.Flags().StringVar(&in.Health, "health", "", "list only modules with this health: "+healths)
	cmd.Flags().StringVar(&in.Environment, "env", "", "list only the modules of this environment")
	cmd.Flags().StringVar(&in.Search, "search", "", "list only modules with all these words in their name, repository, commits, routes or nodes")
	_ = cmd.RegisterFlagCompletionFunc("health", cobra.FixedCompletions(moduleHealths, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// listAllModules returns all pages of a module overview as one.
func listAllModules(ctx context.Context, client api.Caller, in api.ModuleOverviewIn) (api.ModuleOverviewOut, error) {
	modules := []api.ModuleSummary{}
	for in.Limit = api.MaxPageSize; ; in.Offset = len(modules) {
		out, err := api.ModuleOverview.Do(ctx, client, in)
		if err != nil {
			return out, err
		}
		if modules = append(modules, out.Modules...); len(out.Modules) == 0 || len(modules) >= out.Total {
			out.Modules = modules
			return out, nil
		}
	}
}

func (a *app) printModuleSummaries(modules []api.ModuleSummary) {
	rows := make([][]string, len(modules))
	for i, m := range modules {
		var newest, deployed string
		if m.Commit != nil {
			newest = shortCommit(m.Commit.Hash, *m.Commit)
		}
		if m.Deployed != nil {
			deployed = shortCommit(m.Deployed.Commit.Hash, m.Deployed.Commit)
		}
		rows[i] = []string{m.Module, m.Health, formatReady(m.Replicas), orDash(newest), orDash(deployed), orDash(firstLine(m.Summary))}
	}
	printTable(a.stdout, "no modules", []string{"MODULE", "HEALTH", "READY", "NEWEST", "DEPLOYED", "NOTE"}, rows)
}
