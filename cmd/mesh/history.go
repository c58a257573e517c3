package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) releaseHistoryCommand() *cobra.Command {
	var module moduleFlag
	var limit int
	command := &cobra.Command{
		Use:     "history MODULE | history NODE",
		Short:   "List a module's releases or the pushes to a node",
		Example: "  mesh history shop\n  mesh history n1 --limit 5",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if limit < 1 {
				return usageError("--limit %d: must be at least 1", limit)
			}
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				return module.dispatch(ctx, client, args[0], func() error {
					in := api.NodeHistoryIn{Node: args[0], Limit: limit}
					return printCall(ctx, a, client, api.NodeHistory, in, func(out api.NodeHistoryOut) { a.printHistory(out.Generations) })
				}, func() error {
					in := api.ReleaseListIn{Module: args[0], Limit: limit}
					return explainMissingReleases(printCall(ctx, a, client, api.ReleaseList, in, a.printReleases))
				})
			})
		},
	}
	module.addTo(command)
	command.Flags().IntVar(&limit, "limit", 20, "number of recent entries to list")
	return command
}

func (a *app) printReleases(out api.ReleaseListOut) {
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
			version, id, timeAgo(r.Created), startedBy(r), r.Kind, shortID(r.Manifest), r.DescribeState(),
			orDash(fmt.Sprintf("%.64s", out.Commits[r.Manifest])), releaseNote(r),
		}
	}
	printTable(a.stdout, "this module has never been deployed", []string{"RELEASE", "ID", "STARTED", "BY", "KIND", "MANIFEST", "STATE", "COMMIT", "NOTE"}, rows)
}

func releaseNote(r api.Release) string {
	note := cmp.Or(firstLine(r.Message), r.Reason)
	if r.ConfigChanged {
		note = strings.TrimSuffix("config changed; "+note, "; ")
	}
	return orDash(note)
}

// startedBy returns the operator who started a release, or "mesh" for an automatic one.
func startedBy(r api.Release) string {
	if strings.HasPrefix(r.By, "extension ") {
		return "mesh"
	}
	return r.By
}
