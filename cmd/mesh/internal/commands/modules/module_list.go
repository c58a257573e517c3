package modules

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

var moduleHealths = []string{api.HealthProblem, api.HealthProgressing, api.HealthBehind, api.HealthLive, api.HealthIdle}

func moduleListCommand(a *cli.App) *cobra.Command {
	var in api.ModuleOverviewIn
	healths := strings.Join(moduleHealths, ", ")
	cmd := &cobra.Command{
		Use:     "ls [--health HEALTH] [--env NAME] [--search WORDS]",
		Short:   "List modules with their newest and deployed commits, problems first",
		Example: "  mesh module ls\n  mesh module ls --health problem -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if in.Health != "" && !slices.Contains(moduleHealths, in.Health) {
				return cli.UsageError("--health %s: expected one of %s", in.Health, healths)
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				out, err := cli.ListAllModules(ctx, client, in)
				if err != nil {
					return err
				}
				return a.PrintResult(out, func() { printModuleSummaries(a, out.Modules) })
			})
		},
	}
	cmd.Flags().StringVar(&in.Health, "health", "", "list only modules with this health: "+healths)
	cmd.Flags().StringVar(&in.Environment, "env", "", "list only the modules of this environment")
	cmd.Flags().StringVar(&in.Search, "search", "", "list only modules with all these words in their name, repository, commits, routes or nodes")
	_ = cmd.RegisterFlagCompletionFunc("health", cobra.FixedCompletions(moduleHealths, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func printModuleSummaries(a *cli.App, modules []api.ModuleSummary) {
	rows := make([][]string, len(modules))
	for i, m := range modules {
		var newest, deployed string
		if m.Commit != nil {
			newest = cli.ShortCommit(m.Commit.Hash, *m.Commit)
		}
		if m.Deployed != nil {
			deployed = cli.ShortCommit(m.Deployed.Commit.Hash, m.Deployed.Commit)
		}
		rows[i] = []string{m.Module, m.Health, views.FormatReady(m.Replicas), cli.OrDash(newest), cli.OrDash(deployed), cli.OrDash(cli.FirstLine(m.Summary))}
	}
	cli.PrintTable(a.Stdout, "no modules", []string{"MODULE", "HEALTH", "READY", "NEWEST", "DEPLOYED", "NOTE"}, rows)
}
