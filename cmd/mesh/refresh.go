package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func (a *app) repoRefreshCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "refresh [URL…]",
		Short: "Poll the given repositories, or all watched repositories, for new commits now",
		Long: "Poll the given repositories, or all watched repositories, for new commits now.\n\n" +
			"The command waits 10 seconds for the poll, then warns and exits with 0.",
		Example: "  mesh repo refresh\n  mesh repo refresh https://git.example.org/shop.git",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				before, err := launch.SelectRepositories(ctx, client, args)
				if err != nil {
					return err
				}
				refreshed, err := a.launcher(client).RefreshRepositories(ctx, before)
				if err != nil {
					return err
				}
				return a.printResult(api.RepositoryListOut{Repositories: refreshed}, func() { a.printRepositories(refreshed) })
			})
		},
	}
}

// warnOfSlowPoll warns once, because some commands repeat the wait.
func (a *app) warnOfSlowPoll(urls []string) {
	if !a.warnedOfSlowPoll {
		fmt.Fprintf(a.stderr, "warning: the catalogue did not finish polling %s within %s; new commits may not be known yet\n",
			shortlist.Join(urls, ", ", 3), launch.RefreshTimeout)
	}
	a.warnedOfSlowPoll = true
}

// printPollHint reminds an interactive user that a recent commit may not have been detected yet.
func (a *app) printPollHint() {
	if a.isInteractive() && a.output != "json" {
		fmt.Fprintln(a.stderr, "hint: repositories are polled about once a minute; mesh repo refresh polls them now")
	}
}
