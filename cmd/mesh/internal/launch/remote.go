package launch

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/cmd/mesh/internal/launch/snapshot"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// IsGitURL reports whether an argument names a repository on a server.
func IsGitURL(arg string) bool {
	if strings.Contains(arg, "://") {
		return true
	}
	u, err := giturl.Parse(arg)
	if err != nil {
		return false
	}
	_, local := u.Local()
	return !local
}

func isSameRepository(a, b string) bool {
	first, err := giturl.Parse(a)
	second, otherErr := giturl.Parse(b)
	return err == nil && otherErr == nil && first.Key() == second.Key()
}

// findWatched returns the watched repository that a URL names, in any spelling, or the zero value.
func findWatched(ctx context.Context, client api.Caller, url string) (api.Repository, error) {
	if client == nil {
		return api.Repository{}, nil
	}
	list, err := api.RepositoryList.Do(ctx, client, api.None{})
	if err != nil {
		return api.Repository{}, err
	}
	if i := slices.IndexFunc(list.Repositories, func(r api.Repository) bool { return isSameRepository(r.URL, url) }); i >= 0 {
		return list.Repositories[i], nil
	}
	return api.Repository{}, nil
}

// CredentialError reports that a git server refused the mesh.
type CredentialError struct {
	Repository string // in the spelling under which the mesh watches it
	refusal    *Error
}

func (e *CredentialError) Error() string { return e.refusal.Message }
func (e *CredentialError) Unwrap() error { return e.refusal }

// planRemote plans a module for a git URL or an image.
func (c *Client) planRemote(ctx context.Context, o Options) (*Plan, error) {
	if err := CheckUTF8(o.Variables); err != nil {
		return nil, err
	}
	in := api.InspectIn{Options: o.LaunchOptions, Repository: o.Target, Ref: o.Ref, Credential: o.Credential, Image: o.Image, BuildLimits: true}
	if o.Target != "" {
		if _, err := giturl.Parse(o.Target); err != nil {
			return nil, usageError("%v", err)
		}
		fmt.Fprintln(c.Log, "reading "+giturl.Redact(o.Target))
	}
	found, err := c.inspect(ctx, in)
	if err != nil {
		return nil, err
	}
	if public := slices.DeleteFunc(found.BuildArgs, func(name string) bool { return o.AllowBuildArg == nil || !o.AllowBuildArg(name) }); len(public) > 0 {
		in.Options.Plain = slices.Concat(o.Plain, public)
		found, err = c.inspect(ctx, in)
	}
	switch {
	case err != nil:
		return nil, err
	case found.Refusal != nil && found.Refusal.Option == schema.OptionCredential && c.API != nil:
		return nil, &CredentialError{found.Repository, found.Refusal}
	case found.Refusal != nil:
		return nil, found.Refusal
	}
	source := Source{url: found.Repository, ref: found.Ref, credential: o.Credential, origin: found.Origin}
	if source.url == "" {
		source.files, err = snapshot.Of(found.Proposal.Snapshot)
	}
	return &Plan{Proposal: found.Proposal, Source: source}, err
}

// inspect has a builder read a project, which also shows whether the mesh can reach it.
func (c *Client) inspect(ctx context.Context, in api.InspectIn) (api.Inspection, error) {
	if c.API == nil || strings.HasPrefix(in.Repository, "file:") {
		return c.inspectLocally(ctx, in)
	}
	found, err := in.Await(ctx, c.API, func() { fmt.Fprintln(c.Log, "waiting for the builder to read it") })
	if api.HasCode(err, api.CodeForbidden) && in.Repository != "" { // the operator may still launch a watched repository
		return c.inspectLocally(ctx, in)
	}
	return found, err
}

// inspectLocally reads a project with the operator's own access.
func (c *Client) inspectLocally(ctx context.Context, in api.InspectIn) (out api.Inspection, _ error) {
	request := inspection.Request{
		LaunchOptions: in.Options, Repository: in.Repository, Ref: in.Ref, Credential: in.Credential, Image: inspection.TaggedImage(in.Image), BuildLimits: true,
	}
	watched, err := findWatched(ctx, c.API, in.Repository)
	if err != nil {
		return out, err
	}
	if watched.URL != "" {
		if err := request.Follow(watched.URL, watched.Ref); err != nil {
			return out, err
		}
		generated, err := api.RepositoryGenerated.Do(ctx, c.API, api.RepositoryRef{URL: watched.URL})
		if err != nil {
			return out, err
		}
		request.Stored = generated.Files
	}
	result := inspect.Inspector{Local: true, Toolchains: meshToolchains{c.API}}.Inspect(ctx, request)
	out = api.Inspection{Proposal: result.Proposal, Refusal: result.Refusal, BuildArgs: result.BuildArgs, Repository: request.Repository, Ref: request.Ref}
	_, out.Origin = request.Snapshot()
	return out, ctx.Err()
}
