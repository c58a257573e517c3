package launch

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
)

// compareWithMesh completes a plan with what the mesh already has under the module's name. Unless replaceConfig is set, the
// variables that the config has keep their values: a laptop's .env must not undo a `mesh config set`.
func (p *Plan) compareWithMesh(ctx context.Context, client api.Caller, replaceConfig bool) error {
	name := p.Module.Name
	if err := p.Source.chooseForCheckout(ctx, client, name); err != nil {
		return err
	}
	in := api.LaunchCompareIn{
		Module: name, Repository: p.Source.url, Origin: p.Source.origin, Compose: p.Module.Compose != nil, Grants: p.Lacking, Variables: p.Missing,
	}
	if !replaceConfig {
		in.Variables = slices.AppendSeq(slices.Clone(p.Missing), maps.Keys(p.Config))
	}
	found, err := api.LaunchCompare.Do(ctx, client, in)
	if err != nil {
		return err
	}
	p.Replaces, p.Lacking = found.Replaces, found.Lacking
	p.staleGrants, p.Missing = without(found.Stale, p.newGrants), without(p.Missing, found.Set)
	if p.Replaces != "" && isSameRepository(found.Repository, p.Source.checkout.Remote) {
		p.Notes = append(p.Notes, "this directory differs from its remote; to keep deploying from there, commit and push, then run mesh deploy")
	}
	var kept []string
	for _, variable := range found.Set {
		if _, isGiven := p.Config[variable]; isGiven && found.Exists {
			kept = append(kept, variable)
			delete(p.Config, variable)
		}
	}
	if len(kept) > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("the config keeps its values of %s; to replace one: mesh config set %s NAME=VALUE, or NAME < FILE",
			shortlist.Join(kept, ", ", 5), name))
	}
	return nil
}

// chooseForCheckout prefers a clean checkout's remote, unless the module already comes from this project's snapshots.
func (s *Source) chooseForCheckout(ctx context.Context, client api.Caller, module string) error {
	if !s.checkout.Clean {
		return nil
	}
	stored, err := FindSnapshot(ctx, client, module)
	if err != nil {
		return err
	}
	if stored.Origin == s.origin {
		return nil
	}
	modules, err := ListModulesByName(ctx, client)
	if err != nil {
		return err
	}
	return s.preferRemote(ctx, client, modules[module].Repository)
}

// without returns the elements of list that are not in others.
func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(item string) bool { return slices.Contains(others, item) })
}
