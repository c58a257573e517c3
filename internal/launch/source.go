package launch

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/internal/giturl"
	"github.com/mesh-control/mesh/internal/launch/snapshot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Source is where the mesh gets a module's commits: from url if that is set, and otherwise from a snapshot. If files is
// set too, the snapshot is used in case the mesh cannot read url.
type Source struct {
	url, ref   string
	credential *schema.RepositoryCredential // to store for url
	origin     string                       // of the snapshot
	files      *snapshot.Snapshot
	checkout   snapshot.Checkout
	review     snapshotReview
}

func (s Source) String() string {
	repository := strings.TrimSuffix(giturl.Redact(s.url)+" at "+s.ref, " at ")
	switch {
	case s.url == "" && s.files.Checkout != nil && s.files.Checkout.Head != "":
		commit := api.Commit{Head: s.files.Checkout.Head, Dirty: s.files.Checkout.Dirty}
		return fmt.Sprintf("a snapshot of commit %s, with %s", commit.Label(), countFiles(s.files.Len()))
	case s.url == "":
		return fmt.Sprintf("a snapshot of %s, with %s", s.origin, countFiles(s.files.Len()))
	case s.files != nil:
		return repository + ", or a snapshot if the mesh cannot read that"
	}
	return repository
}

// useSource makes the plan's source that of its module.
func (c *Client) useSource(ctx context.Context, plan *Plan) error {
	name, source := plan.Module.Name, plan.Source
	var repository api.Repository
	var err error
	if source.url != "" {
		repository, err = c.watchSource(ctx, plan)
	}
	if err == nil && source.files != nil && repository.State != "ok" {
		if repository.URL != "" {
			fmt.Fprintf(c.Log, "the mesh cannot read %s, so it gets a snapshot: %s\n", repository.URL, RepositoryMessage(repository))
			if _, err := api.RepositoryRemove.Do(ctx, c.API, api.RepositoryRef{URL: repository.URL}); err != nil {
				return err
			}
		}
		repository, err = c.UploadSnapshot(ctx, name, source.origin, source.files)
	}
	switch {
	case err != nil:
		return err
	case repository.State != "ok":
		return &Error{
			Message: fmt.Sprintf("the mesh has not read %s: %s: %s", repository.URL, repository.State, RepositoryMessage(repository)),
			Hints:   []string{repository.Remedy, "then run the command again"},
		}
	}
	return c.MoveModuleTo(ctx, name, repository.URL, plan.Replaces != "")
}

// watchSource has the catalogue read the plan's repository, with any generated files.
func (c *Client) watchSource(ctx context.Context, plan *Plan) (api.Repository, error) {
	repository, err := findWatched(ctx, c.API, plan.Source.url)
	if err == nil && repository.URL == "" {
		repository, err = api.RepositoryAdd.Do(ctx, c.API, api.RepositoryAddIn{URL: plan.Source.url, Ref: plan.Source.ref})
	}
	if err == nil && plan.Source.credential != nil {
		_, err = api.RepositoryCredential.Do(ctx, c.API, api.RepositoryCredentialIn{URL: repository.URL, Credential: *plan.Source.credential})
	}
	if err == nil && len(plan.Files) > 0 {
		in := api.GeneratedFiles{URL: repository.URL, Files: map[string]string{}}
		for name, content := range plan.Files {
			in.Files[name] = string(content)
		}
		_, err = api.RepositoryGenerate.Do(ctx, c.API, in)
	}
	if err != nil {
		return repository, err
	}
	return c.readRepository(ctx, repository)
}

// RepositoryMessage returns the first line of the result of a repository's last poll, or a dash.
func RepositoryMessage(r api.Repository) string {
	line, _, _ := strings.Cut(r.Message, "\n")
	return cmp.Or(strings.TrimPrefix(line, r.URL+": "), "-")
}
