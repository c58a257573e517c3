package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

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

// pollRepositories has the catalogue look for new commits, and returns the repositories that it could not read. It fails only if the
// controller does not respond, so that an operator who may not refresh repositories can still work with the last known commits.
func (a *app) pollRepositories(ctx context.Context, client *apiclient.Client, log io.Writer) (unread []api.Repository, _ error) {
	watched, err := launch.SelectRepositories(ctx, client, nil)
	if refusal, ok := errors.AsType[*api.Error](err); ok && refusal.Code != api.CodeUnavailable {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if len(watched) == 0 {
		return nil, nil
	}
	poller := a.launcher(client)
	poller.Log = log
	if watched, err = poller.RefreshRepositories(ctx, watched); err != nil {
		fmt.Fprintf(a.stderr, "warning: new commits may not be known yet: poll the repositories: %v\n", err)
	}
	return slices.DeleteFunc(watched, func(r api.Repository) bool { return r.State == "ok" }), nil
}

func (a *app) printUnreadRepositories(unread []api.Repository) {
	for _, r := range unread {
		read := "last read " + timeAgo(r.LastSuccess)
		if r.LastSuccess.IsZero() {
			read = "never read"
		}
		fmt.Fprintf(a.stderr, "%s is %s, %s: %s\n", r.URL, r.State, read, shortHashes(launch.RepositoryMessage(r)))
	}
}
