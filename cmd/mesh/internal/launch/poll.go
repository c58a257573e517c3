package launch

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
)

// RefreshTimeout limits the wait for the catalogue to poll repositories. Most respond within a second, and a
// slow one must not hold up the command.
const RefreshTimeout = 10 * time.Second

// SelectRepositories returns the repositories with the given URLs or, if urls is empty, all that are not
// suspended.
func SelectRepositories(ctx context.Context, client api.Caller, urls []string) ([]api.Repository, error) {
	if len(urls) == 0 {
		all, err := api.RepositoryList.Do(ctx, client, api.None{})
		if err != nil {
			return nil, err
		}
		return slices.DeleteFunc(all.Repositories, func(r api.Repository) bool { return r.State == api.RepositorySuspended }), nil
	}
	named := make([]api.Repository, 0, len(urls))
	for _, url := range urls {
		r, err := FindRepository(ctx, client, url)
		if err != nil {
			return nil, err
		}
		named = append(named, r)
	}
	return named, nil
}

// RefreshRepositories asks the catalogue to poll the repositories and returns their new state.
func (c *Client) RefreshRepositories(ctx context.Context, before []api.Repository) ([]api.Repository, error) {
	for _, r := range before {
		if _, err := api.RepositoryRefresh.Do(ctx, c.API, api.RepositoryRef{URL: r.URL}); err != nil {
			return before, err
		}
	}
	return c.AwaitRefresh(ctx, before)
}

// AwaitRefresh waits up to [RefreshTimeout] for the catalogue to poll the given repositories again, and
// returns their new state. It does not wait for suspended repositories, or if no catalogue is running.
func (c *Client) AwaitRefresh(ctx context.Context, beforeRefresh []api.Repository) ([]api.Repository, error) {
	behind, err := api.ModuleBehind.Do(ctx, c.API, api.None{})
	if err != nil {
		return beforeRefresh, err
	}
	if behind.Catalogue.State != api.CatalogueOK {
		fmt.Fprintf(c.Log, "catalogue %s: %s\n", behind.Catalogue.State, behind.Catalogue.Message)
	}
	for deadline := time.Now().Add(RefreshTimeout); ; {
		all, err := api.RepositoryList.Do(ctx, c.API, api.None{})
		if err != nil {
			return beforeRefresh, err
		}
		refreshed := make([]api.Repository, 0, len(beforeRefresh))
		var pending []string
		environments := urlsWithPendingEnvironments(ctx, c.API)
		for _, old := range beforeRefresh {
			if i := slices.IndexFunc(all.Repositories, func(r api.Repository) bool { return r.URL == old.URL }); i >= 0 {
				r := all.Repositories[i]
				refreshed = append(refreshed, r)
				if IsPollPending(old, r) || environments[r.URL] {
					pending = append(pending, r.URL)
				}
			}
		}
		if len(pending) == 0 || behind.Catalogue.State != api.CatalogueOK {
			return refreshed, nil
		}
		if time.Now().After(deadline) {
			if c.OnSlowPoll != nil {
				c.OnSlowPoll(pending)
			}
			return refreshed, nil
		}
		if !backoff.Sleep(ctx, 100*time.Millisecond) {
			return refreshed, ctx.Err()
		}
	}
}

// IsPollPending reports whether the catalogue has yet to finish a poll that was requested after before was read.
// The first poll of a new repository needs no request, so the poll times are compared too.
func IsPollPending(before, now api.Repository) bool {
	return now.State != api.RepositorySuspended && (now.Pending || now.LastChecked.Equal(before.LastChecked))
}

// urlsWithPendingEnvironments returns the repositories with an environment that the catalogue has yet to poll. There
// are none if the controller has no environments or the operator may not list them.
func urlsWithPendingEnvironments(ctx context.Context, client api.Caller) map[string]bool {
	all, err := api.EnvironmentList.Do(ctx, client, api.None{})
	if err != nil {
		return nil
	}
	urls := map[string]bool{}
	for _, e := range all.Environments {
		urls[e.URL] = urls[e.URL] || e.Pending
	}
	return urls
}

// FindRepository returns the repository that is watched under exactly this URL.
func FindRepository(ctx context.Context, client api.Caller, url string) (api.Repository, error) {
	list, err := api.RepositoryList.Do(ctx, client, api.None{})
	if err != nil {
		return api.Repository{}, err
	}
	for _, repository := range list.Repositories {
		if repository.URL == url {
			return repository, nil
		}
	}
	return api.Repository{}, &api.Error{Code: api.CodeNotFound, Message: "repository " + url + " is not watched",
		Remedy: "mesh repo ls lists the watched repositories"}
}
