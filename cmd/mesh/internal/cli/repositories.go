package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/mesh-control/mesh/cmd/mesh/internal/launch"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// warnOfSlowPoll warns once, because some commands repeat the wait.
func (a *App) warnOfSlowPoll(urls []string) {
	if !a.warnedOfSlowPoll {
		fmt.Fprintf(a.Stderr, "warning: the catalogue did not finish polling %s within %s; new commits may not be known yet\n",
			shortlist.Join(urls, ", ", 3), launch.RefreshTimeout)
	}
	a.warnedOfSlowPoll = true
}

// PollRepositories has the catalogue look for new commits, and returns the repositories that it could not read. It fails only if the
// controller does not respond, so that an operator who may not refresh repositories can still work with the last known commits.
func (a *App) PollRepositories(ctx context.Context, client *apiclient.Client, log io.Writer) (unread []api.Repository, _ error) {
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
	poller := a.Launcher(client)
	poller.Log = log
	if watched, err = poller.RefreshRepositories(ctx, watched); err != nil {
		fmt.Fprintf(a.Stderr, "warning: new commits may not be known yet: poll the repositories: %v\n", err)
	}
	return slices.DeleteFunc(watched, func(r api.Repository) bool { return r.State == "ok" }), nil
}

// Launcher returns the client of package launch. client may be nil.
func (a *App) Launcher(client *apiclient.Client) *launch.Client {
	launcher := &launch.Client{Log: a.Stderr, PrivateFile: a.ContextFile(a.ContextPath), OnSlowPoll: a.warnOfSlowPoll}
	if client != nil {
		launcher.API = client
	}
	return launcher
}
