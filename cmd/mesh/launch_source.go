package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/snapshot"
	"github.com/mesh-control/mesh/internal/giturl"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// moduleSource is where the mesh gets a module's commits: from url if that is set, and otherwise from a snapshot. If files is
// set too, the snapshot is used in case the mesh cannot read url.
type moduleSource struct {
	url, ref string
	origin   string // of the snapshot
	files    *snapshot.Snapshot
	checkout snapshot.Checkout
}

func (s moduleSource) String() string {
	repository := strings.TrimSuffix(giturl.Redact(s.url)+" at "+s.ref, " at ")
	switch {
	case s.url == "":
		return fmt.Sprintf("a snapshot of %s, with %s", s.origin, pluralize(s.files.Len(), "file"))
	case s.files != nil:
		return repository + ", or a snapshot if the mesh cannot read that"
	}
	return repository
}

// compareWithMesh completes a plan with what the mesh already has under the module's name. Unless replaceConfig is set, the
// variables that the config has keep their values: a laptop's .env must not undo a `mesh config set`.
func (p *launchPlan) compareWithMesh(ctx context.Context, client *apiclient.Client, replaceConfig bool) error {
	name := p.module.Name
	stored, err := findSnapshot(ctx, client, name)
	if err != nil {
		return err
	}
	modules, err := listModulesByName(ctx, client)
	if err != nil {
		return err
	}
	existing, exists := modules[name]
	if p.source.url == "" && stored.Origin != p.source.origin {
		if err := p.source.preferRemote(ctx, client, existing.Repository); err != nil {
			return err
		}
	}
	switch {
	case stored.Origin != "" && stored.Origin != p.source.origin:
		p.replaces = "a snapshot of " + stored.Origin
	case stored.Origin != "" && exists && existing.Repository != stored.Repository: // an earlier takeover was interrupted
		p.replaces = existing.Repository
	case stored.Origin == "" && exists && !isSameRepository(existing.Repository, p.source.url):
		p.replaces = existing.Repository
		if isSameRepository(existing.Repository, p.source.checkout.Remote) {
			p.notes = append(p.notes, "this directory differs from its remote; to keep deploying from there, commit and push, then run mesh deploy")
		}
	}
	if !exists || replaceConfig || len(p.config) == 0 {
		return nil
	}
	config, err := api.ConfigList.Do(ctx, client, api.ConfigRef{Module: name})
	var kept []string
	for _, v := range config.Variables {
		if _, given := p.config[v.Name]; given {
			kept = append(kept, v.Name)
			delete(p.config, v.Name)
		}
	}
	if len(kept) > 0 {
		p.notes = append(p.notes, fmt.Sprintf("the config keeps its values of %s; to replace one: mesh config set %s NAME=VALUE, or NAME < FILE",
			shortlist.Join(kept, ", ", 5), name))
	}
	return err
}

// preferRemote switches the source to the directory's remote, if that has the same files. current is the repository of the
// existing module, if any.
func (s *moduleSource) preferRemote(ctx context.Context, client *apiclient.Client, current string) error {
	if !s.checkout.Clean {
		return nil
	}
	list, err := api.RepositoryList.Do(ctx, client, api.None{})
	for _, r := range list.Repositories {
		// On the first node, a clone's remote is a path, which the mesh knows under a URL.
		if hasCommit := r.Commit == s.checkout.Commit; hasCommit && (current == "" || current == r.URL) {
			*s = moduleSource{url: r.URL, ref: r.Ref}
			return nil
		}
	}
	watched := slices.IndexFunc(list.Repositories, func(r api.Repository) bool { return isSameRepository(r.URL, s.checkout.Remote) })
	switch {
	case !s.checkout.Pushed || !isGitURL(s.checkout.Remote) || giturl.Redact(s.checkout.Remote) != s.checkout.Remote:
	case watched < 0, list.Repositories[watched].Commit == "": // the mesh may be unable to read it
		s.url, s.ref = s.checkout.Remote, s.checkout.Ref
	case strings.TrimPrefix(list.Repositories[watched].Ref, "refs/heads/") == s.checkout.Ref:
		*s = moduleSource{url: list.Repositories[watched].URL, ref: list.Repositories[watched].Ref}
	}
	return err
}

// useSource makes the plan's source that of its module.
func (a *app) useSource(ctx context.Context, client *apiclient.Client, plan *launchPlan) error {
	name, source := plan.module.Name, plan.source
	var repository api.Repository
	var err error
	if source.url != "" {
		repository, err = a.watchSource(ctx, client, plan)
	}
	if err == nil && source.files != nil && repository.State != "ok" {
		if repository.URL != "" {
			fmt.Fprintf(a.stderr, "the mesh cannot read %s, so it gets a snapshot: %s\n", repository.URL, repositoryMessage(repository))
			if _, err := api.RepositoryRemove.Do(ctx, client, api.RepositoryRef{URL: repository.URL}); err != nil {
				return err
			}
		}
		repository, err = a.uploadSnapshot(ctx, client, name, source.origin, source.files)
	}
	switch {
	case err != nil:
		return err
	case repository.State != "ok":
		return &exitError{
			code: exitFailed, message: fmt.Sprintf("the mesh has not read %s: %s: %s", repository.URL, repository.State, repositoryMessage(repository)),
			hints: []string{repository.Remedy, "then run the command again"},
		}
	}
	return a.moveModuleTo(ctx, client, name, repository.URL, plan.replaces != "")
}

// watchSource has the catalogue read the plan's repository, with any generated files.
func (a *app) watchSource(ctx context.Context, client *apiclient.Client, plan *launchPlan) (api.Repository, error) {
	repository, err := findWatched(ctx, client, plan.source.url)
	if err == nil && repository.URL == "" {
		repository, err = api.RepositoryAdd.Do(ctx, client, api.RepositoryAddIn{URL: plan.source.url, Ref: plan.source.ref})
	}
	if err == nil && len(plan.files) > 0 {
		in := api.GeneratedFiles{URL: repository.URL, Files: map[string]string{}}
		for name, content := range plan.files {
			in.Files[name] = string(content)
		}
		_, err = api.RepositoryGenerate.Do(ctx, client, in)
	}
	if err != nil {
		return repository, err
	}
	return a.readRepository(ctx, client, repository)
}

// readRepository has the catalogue poll a repository, and waits longer than usual, because a first read can be slow.
func (a *app) readRepository(ctx context.Context, client *apiclient.Client, r api.Repository) (api.Repository, error) {
	polled, err := a.refreshRepositories(ctx, client, []api.Repository{r})
	for polls := 0; err == nil && len(polled) == 1 && polled[0].Pending && polls < maxDiscoveryPolls; polls++ {
		polled, err = a.awaitRefresh(ctx, client, []api.Repository{r})
	}
	if err != nil || len(polled) == 0 {
		return r, err
	}
	return polled[0], nil
}
