package inspect

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/cmd/mesh/internal/views"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func releaseHistoryCommand(a *cli.App) *cobra.Command {
	var module cmdline.ModuleFlag
	var limit int
	command := &cobra.Command{
		Use:     "history MODULE | history NODE",
		Short:   "List a module's releases or the pushes to a node",
		Example: "  mesh history shop\n  mesh history n1 --limit 5",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return cli.UsageError("--limit %d: must be at least 1", limit)
			}
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return module.Dispatch(ctx, client, args[0], func() error {
					in := api.NodeHistoryIn{Node: args[0], Limit: limit}
					return cli.PrintCall(ctx, a, client, api.NodeHistory, in, func(out api.NodeHistoryOut) { views.PrintHistory(a, out.Generations) })
				}, func() error {
					in := api.ReleaseListIn{Module: args[0], Limit: limit}
					return cli.PrintCall(ctx, a, client, api.ReleaseList, in, func(out api.ReleaseListOut) { printReleases(a, out) })
				})
			})
		},
	}
	module.AddTo(command)
	command.Flags().IntVar(&limit, "limit", 20, "number of recent entries to list")
	return command
}

func printReleases(a *cli.App, out api.ReleaseListOut) {
	rows := make([][]string, len(out.Releases))
	for i, r := range out.Releases {
		version, id := "-", "-"
		if r.Version != 0 {
			version = "v" + strconv.FormatInt(r.Version, 10)
		}
		if r.ID != 0 {
			id = strconv.FormatInt(r.ID, 10)
		}
		rows[i] = []string{
			version, id, cli.TimeAgo(r.Created), views.StartedBy(r), r.Kind, cli.ShortID(r.Manifest), r.DescribeState(),
			cli.OrDash(fmt.Sprintf("%.64s", out.Commits[r.Manifest])), releaseNote(r),
		}
	}
	cli.PrintTable(a.Stdout, "this module has never been deployed", []string{"RELEASE", "ID", "STARTED", "BY", "KIND", "MANIFEST", "STATE", "COMMIT", "NOTE"}, rows)
}

func releaseNote(r api.Release) string {
	note := cmp.Or(cli.FirstLine(r.Message), r.Reason)
	if r.ConfigChanged {
		note = strings.TrimSuffix("config changed; "+note, "; ")
	}
	return cli.OrDash(note)
}
