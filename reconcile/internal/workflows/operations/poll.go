package operations

import (
	"context"
	"slices"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const (
	pollTimeout      = 10 * time.Second // most repositories respond within a second, and a slow one must not hold up a deploy
	firstReadTimeout = 2 * time.Minute
)

// poll is a request that the catalogue check repositories for new commits.
type poll struct {
	URLs        []string  `json:"urls,omitempty"`
	Environment string    `json:"environment,omitempty"` // also wait for the ref of this environment
	Requested   time.Time `json:"requested"`
}

// request skips the repositories that are not watched, or that client may not refresh.
func (p *poll) request(ctx context.Context, r *runner, client api.Caller, urls ...string) error {
	for _, url := range urls {
		_, err := api.RepositoryRefresh.Do(ctx, client, api.RepositoryRef{URL: url})
		switch {
		case err == nil:
			p.URLs = append(p.URLs, url)
		case !api.HasCode(err, api.CodeNotFound) && !api.HasCode(err, api.CodeForbidden):
			return err
		}
	}
	p.Requested = r.Clock.Now()
	return nil
}

// pollState is the progress of a poll.
type pollState struct {
	pending, failed bool
	firstRead       bool // a pending repository has never been read
}

func (p poll) state(ctx context.Context, q extension.Queryer) (s pollState, _ error) {
	repositories, err := builds.Repositories(ctx, q)
	if err != nil {
		return s, err
	}
	for _, r := range repositories {
		if slices.Contains(p.URLs, r.URL) {
			s.pending, s.failed = s.pending || r.Pending, s.failed || r.State != repositoryOK
			s.firstRead = s.firstRead || (r.Pending && r.LastChecked.IsZero() && r.LastSuccess.IsZero())
		}
	}
	if p.Environment == "" {
		return s, nil
	}
	environments, err := inventory.Environments(ctx, q)
	if err != nil {
		return pollState{}, err
	}
	for _, e := range environments {
		if e.Name == p.Environment && slices.Contains(p.URLs, e.URL) {
			s.pending, s.failed = s.pending || e.Pending, s.failed || e.State != repositoryOK
		}
	}
	return s, nil
}

const repositoryOK = "ok"

// await waits until the poll has finished or timed out, and reports whether the catalogue may lack the newest commit.
func (p poll) await(ctx context.Context, r *runner, timeout time.Duration) (stale bool, _ error) {
	s, err := p.state(ctx, r.Store)
	if err != nil {
		return false, err
	}
	if !s.pending {
		return s.failed, nil
	}
	reader, err := builds.Catalogue(ctx, r.Store)
	if err != nil {
		return false, err
	}
	if s.firstRead {
		timeout = firstReadTimeout
	}
	switch waited := r.Clock.Now().Sub(p.Requested); {
	case reader.State != api.CatalogueOK:
		r.note("catalogue %s: %s", reader.State, reader.Message)
		return true, nil
	case waited > timeout:
		r.note("warning: the catalogue has not read %s within %s", p.subject(), timeout)
		return true, nil
	case waited > 2*time.Second:
		return false, r.wait("waiting for the catalogue to read " + p.subject())
	}
	p.wakeWhenDone(ctx, r)
	return false, errWaiting
}

// noteUnorderedTags repeats what the catalogue has recorded about a readable source, which names the tags that its pattern skips.
func noteUnorderedTags(ctx context.Context, r *runner, module api.ModuleStatus) error {
	message, err := store.Value[string](ctx, r.Store, "read the state of the source of "+module.Module,
		`SELECT coalesce(min(message), '') FROM catalogue.repositories WHERE url = $1 AND state = $2`,
		catalogue.SourceKey(module.Repository, module.Environment), repositoryOK)
	if message != "" {
		r.note("warning: %s", message)
	}
	return err
}

func (p poll) subject() string {
	if len(p.URLs) == 1 {
		return giturl.Redact(p.URLs[0])
	}
	return "the repositories"
}

// wakeWhenDone watches the catalogue's tables, because the catalogue is another program and cannot enqueue work. The interval
// grows with the wait, and so adds at most a fifth to it.
func (p poll) wakeWhenDone(ctx context.Context, r *runner) {
	pool := r.Store
	r.wakeAfter(ctx, "poll", func(ctx context.Context, _ api.Caller) error {
		for started := time.Now(); backoff.Sleep(ctx, max(5*time.Millisecond, time.Since(started)/5)); {
			if s, err := p.state(ctx, pool); !s.pending {
				return err
			}
		}
		return ctx.Err()
	})
}
