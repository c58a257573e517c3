package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// refreshTimeout limits the wait for the catalogue to poll repositories. Most respond within a second, and a
// slow one must not hold up the command.
const refreshTimeout = 10 * time.Second

func (a *app) repoRefreshCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "refresh [URL…]",
		Short: "Poll the given repositories, or all watched repositories, for new commits now",
		Long: "Poll the given repositories, or all watched repositories, for new commits now.\n\n" +
			"The command waits 10 seconds for the poll, then warns and exits with 0.",
		Example: "  mesh repo refresh\n  mesh repo refresh https://git.example.org/shop.git",
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				before, err := selectRepositories(ctx, client, args)
				if err != nil {
					return err
				}
				refreshed, err := a.refreshRepositories(ctx, client, before)
				if err != nil {
					return err
				}
				return a.printResult(api.RepositoryListOut{Repositories: refreshed}, func() { a.printRepositories(refreshed) })
			})
		},
	}
}

// selectRepositories returns the repositories with the given URLs or, if urls is empty, all that are not
// suspended.
func selectRepositories(ctx context.Context, client *apiclient.Client, urls []string) ([]api.Repository, error) {
	if len(urls) == 0 {
		all, err := api.RepositoryList.Do(ctx, client, api.None{})
		return slices.DeleteFunc(all.Repositories, func(r api.Repository) bool { return r.State == api.RepositorySuspended }), err
	}
	named := make([]api.Repository, 0, len(urls))
	for _, url := range urls {
		r, err := findRepository(ctx, client, url)
		if err != nil {
			return nil, err
		}
		named = append(named, r)
	}
	return named, nil
}

// refreshRepositories asks the catalogue to poll the repositories and returns their new state.
func (a *app) refreshRepositories(ctx context.Context, client *apiclient.Client, before []api.Repository) ([]api.Repository, error) {
	for _, r := range before {
		if _, err := api.RepositoryRefresh.Do(ctx, client, api.RepositoryRef{URL: r.URL}); err != nil {
			return before, err
		}
	}
	return a.awaitRefresh(ctx, client, before)
}

// awaitRefresh waits up to [refreshTimeout] for the catalogue to poll the given repositories again, and
// returns their new state. It does not wait for suspended repositories, or if no catalogue is running.
func (a *app) awaitRefresh(ctx context.Context, client *apiclient.Client, beforeRefresh []api.Repository) ([]api.Repository, error) {
	behind, err := api.ModuleBehind.Do(ctx, client, api.None{})
	if err != nil {
		return beforeRefresh, err
	}
	a.warnIfCatalogueDown(behind.Catalogue)
	for deadline := time.Now().Add(refreshTimeout); ; {
		all, err := api.RepositoryList.Do(ctx, client, api.None{})
		if err != nil {
			return beforeRefresh, err
		}
		refreshed := make([]api.Repository, 0, len(beforeRefresh))
		var pending []string
		environments := urlsWithPendingEnvironments(ctx, client)
		for _, old := range beforeRefresh {
			if i := slices.IndexFunc(all.Repositories, func(r api.Repository) bool { return r.URL == old.URL }); i >= 0 {
				r := all.Repositories[i]
				refreshed = append(refreshed, r)
				if isPollPending(old, r) || environments[r.URL] {
					pending = append(pending, r.URL)
				}
			}
		}
		if len(pending) == 0 || behind.Catalogue.State != api.CatalogueOK {
			return refreshed, nil
		}
		if time.Now().After(deadline) {
			a.warnOfSlowPoll(pending)
			return refreshed, nil
		}
		if !backoff.Sleep(ctx, 100*time.Millisecond) {
			return refreshed, ctx.Err()
		}
	}
}

// warnOfSlowPoll warns once, because some commands repeat the wait.
func (a *app) warnOfSlowPoll(urls []string) {
	if !a.warnedOfSlowPoll {
		fmt.Fprintf(a.stderr, "warning: the catalogue did not finish polling %s within %s; new commits may not be known yet\n",
			shortlist.Join(urls, ", ", 3), refreshTimeout)
	}
	a.warnedOfSlowPoll = true
}

// isPollPending reports whether the catalogue has yet to finish a poll that was requested after before was read.
// An older controller does not report Pending, so the poll times are compared too.
func isPollPending(before, now api.Repository) bool {
	return now.State != api.RepositorySuspended && (now.Pending || now.LastChecked.Equal(before.LastChecked))
}

// tryRefreshAllRepositories polls all repositories for new commits and reports whether it succeeded. It
// returns no error, so that an operator who may not refresh repositories can still build the last known
// commits.
func (a *app) tryRefreshAllRepositories(ctx context.Context, client *apiclient.Client) bool {
	all, err := selectRepositories(ctx, client, nil)
	if err != nil || len(all) == 0 {
		return false
	}
	_, err = a.refreshRepositories(ctx, client, all)
	return err == nil
}

// printPollHint reminds an interactive user that a recent commit may not have been detected yet.
func (a *app) printPollHint() {
	if a.isInteractive() && a.output != "json" {
		fmt.Fprintln(a.stderr, "hint: repositories are polled about once a minute; mesh repo refresh polls them now")
	}
}
