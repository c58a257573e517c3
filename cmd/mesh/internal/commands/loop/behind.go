package loop

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/meshjson"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func behindCommand(a *cli.App) *cobra.Command {
	var exitCode bool
	command := &cobra.Command{
		Use:     "behind",
		Short:   "List the modules that need a build and the nodes that need a push",
		Example: "  mesh behind\n  mesh behind --exit-code -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				if _, err := a.PollRepositories(ctx, client, io.Discard); err != nil { // the result names the unread repositories
					return err
				}
				behind, err := api.ModuleBehind.Do(ctx, client, api.None{})
				if err != nil {
					return err
				}
				if err := a.PrintResult(behind, func() { PrintOutOfDateModulesAndNodes(a, behind) }); err != nil {
					return err
				}
				switch {
				case exitCode && (len(behind.Modules)+len(behind.Nodes) > 0 || meshjson.DiffersFromMeshJSON(behind.State)):
					return cli.SilentExit(cli.ExitBehind)
				case exitCode && behind.Catalogue.State != api.CatalogueOK:
					return cli.SilentExit(cli.ExitBlocked)
				}
				return nil
			})
		},
	}
	command.Flags().BoolVar(&exitCode, "exit-code", false,
		"exit with code 3 if anything is out of date, or with code 5 if the catalogue is not polling repositories")
	return command
}

// PrintOutOfDateModulesAndNodes prints the text output of `mesh behind`.
func PrintOutOfDateModulesAndNodes(a *cli.App, behind api.BehindOut) {
	defer printNewerImages(a, behind.Updatable)
	defer printSourceProblems(a, behind)
	defer meshjson.PrintMeshJSONDifferences(a, behind.State)
	views.WarnIfCatalogueDown(a, behind.Catalogue)
	views.PrintUnreadRepositories(a, behind.Unread)
	if len(behind.Modules)+len(behind.Nodes) == 0 {
		switch {
		case behind.Catalogue.State != api.CatalogueOK:
			fmt.Fprintln(a.Stdout, "nothing is known to be behind")
		case meshjson.DiffersFromMeshJSON(behind.State):
			fmt.Fprintln(a.Stdout, "no module and no node is behind")
		default:
			fmt.Fprintln(a.Stdout, "nothing is behind")
		}
		return
	}
	rows := make([][]string, 0, len(behind.Modules))
	for _, m := range behind.Modules {
		rows = append(rows, []string{m.Module, cli.ShortID(m.Commit), cli.ShortID(m.BuiltFrom), cli.JoinReasons(m.Reasons)})
	}
	cli.PrintTable(a.Stdout, "no module needs a build", []string{"MODULE", "SOURCE", "BUILT FROM", "WHY"}, rows)
	fmt.Fprintln(a.Stdout)
	rows = make([][]string, 0, len(behind.Nodes))
	for _, n := range behind.Nodes {
		rows = append(rows, []string{n.Node, cli.JoinReasons(n.Reasons)})
	}
	cli.PrintTable(a.Stdout, "no node is behind", []string{"NODE", "WHY"}, rows)
	if len(behind.Nodes) > 0 {
		fmt.Fprintln(a.Stderr, "mesh plan NODE shows what a push would change or hold back, and mesh push --behind sends it")
	}
}

func printNewerImages(a *cli.App, modules []api.ModuleStatus) {
	for _, m := range modules {
		fmt.Fprintln(a.Stdout, m.DescribeNewerImages())
	}
}

// printSourceProblems prints the errors of each module.json that is not built, because the list of modules that need a
// build omits them.
func printSourceProblems(a *cli.App, behind api.BehindOut) {
	for _, m := range behind.Contested {
		fmt.Fprintf(a.Stderr, "warning: another module named %s is ignored: %s\n", m.Module, cli.FirstLine(m.Error))
	}
	for _, m := range behind.Broken {
		fmt.Fprintf(a.Stderr, "%s is %s: %s\n", m.Module, m.State, cli.FirstLine(m.Error))
	}
}
