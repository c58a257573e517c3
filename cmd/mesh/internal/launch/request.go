package launch

import (
	"context"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/mesh-control/mesh/reconcile/api"
)

// Prepare writes a plan's generated files, uploads its snapshot if it has no repository, and returns the request that launches it.
func (c *Client) Prepare(ctx context.Context, p *Plan) (api.LaunchIn, error) {
	in := api.LaunchIn{
		Module: p.Module.Name, Repository: p.Source.url, Ref: p.Source.ref, Credential: p.Source.credential, Tentative: p.Source.files != nil,
		TakeOver: p.Replaces != "", Config: p.Config, Missing: p.Missing, Grant: p.newGrants, Revoke: p.staleGrants, Files: map[string]string{},
	}
	if err := CheckUTF8(p.Config); err != nil {
		return in, err
	}
	if err := p.writeFiles(); err != nil {
		return in, err
	}
	if in.Repository == "" {
		return c.WithSnapshot(ctx, p, in)
	}
	for name, content := range p.Files {
		in.Files[name] = string(content)
	}
	return in, nil
}

// WithSnapshot uploads a plan's snapshot, and makes that the request's source.
func (c *Client) WithSnapshot(ctx context.Context, p *Plan, in api.LaunchIn) (api.LaunchIn, error) {
	in.Repository, in.Ref, in.Credential, in.Files, in.Tentative = "", "", nil, nil, false
	stored, err := c.PutSnapshot(ctx, in.Module, p.Source.origin, p.Source.files)
	if err != nil {
		return in, err
	}
	in.Snapshot = stored.Digest
	return in, nil
}

// CheckUTF8 refuses the values whose invalid bytes JSON would replace.
func CheckUTF8(variables map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if !utf8.ValidString(variables[name]) {
			return usageError("the value of %s is not UTF-8 text; encode it, for example as base64", name)
		}
	}
	return nil
}
