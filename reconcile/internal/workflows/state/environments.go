package state

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

var environments = list[schema.MeshEnvironment]{
	kind: "environment", identity: []string{"url", "name"},
	removal: "stops its modules without a push; only previews lose their data",
	name:    func(e schema.MeshEnvironment) string { return e.Name + " of " + e.URL },
	put:     putEnvironment,
	remove: func(ctx context.Context, c *extension.MethodContext, e schema.MeshEnvironment) error {
		return builds.RemoveEnvironment(ctx, c.Tx, api.EnvironmentRemoveIn{URL: e.URL, Name: e.Name})
	},
}

func putEnvironment(ctx context.Context, c *extension.MethodContext, e schema.MeshEnvironment) error {
	stored, err := builds.PutEnvironment(ctx, c.Tx, api.EnvironmentIn{URL: e.URL, Name: e.Name, Ref: e.Ref, Limit: e.Limit, Grace: e.Grace})
	if err != nil {
		return err
	}
	permissions := api.EnvironmentAllowIn{URL: e.URL, Name: e.Name, Allow: e.Allow, Deny: without(stored.Allow, e.Allow)}
	if _, err := builds.AllowEnvironment(ctx, c.Context, c.Tx, permissions); err != nil {
		return err
	}
	return builds.SetAuto(ctx, c.Tx, api.RepositoryAutoIn{URL: e.URL, Environment: e.Name, Mode: e.Auto})
}

// readEnvironments also lists the modules of previews, which come and go with their branches.
func (s *snapshot) readEnvironments(ctx context.Context, tx pgx.Tx) error {
	all, err := inventory.Environments(ctx, tx)
	if err != nil {
		return err
	}
	for _, e := range all {
		if e.Preview || e.Removed {
			s.transient = append(s.transient, e.Modules...)
			continue
		}
		entry := schema.MeshEnvironment{URL: e.URL, Name: e.Name, Ref: e.Ref, Auto: e.Auto, Allow: sortedSet(e.Allow)}
		if e.Name == api.Previews {
			entry.Limit, entry.Grace = &e.Limit, &e.Grace
		}
		s.environments = append(s.environments, entry)
	}
	return nil
}

// withoutTransient hides the entries of previews' modules, so that they are neither exported nor pruned. A
// module that the document names stays visible.
func (s snapshot) withoutTransient(document schema.Mesh) snapshot {
	hidden := without(s.transient, modulesNamedIn(document))
	isHidden := func(module string) bool { return slices.Contains(hidden, module) }
	s.assignments = reject(s.assignments, func(a api.Assignment) bool { return isHidden(a.Module) })
	s.placements = reject(s.placements, func(p schema.MeshPlacement) bool { return isHidden(p.Module) })
	s.shares = reject(s.shares, func(share schema.MeshShare) bool { return isHidden(share.Module) })
	s.counts = reject(s.counts, func(count schema.MeshCount) bool { return isHidden(count.Module) })
	s.suspended, s.stopped = without(s.suspended, hidden), without(s.stopped, hidden)
	return s
}

func modulesNamedIn(document schema.Mesh) []string {
	names := slices.Concat(document.Suspended, document.Stopped)
	for _, a := range document.Assignments {
		names = append(names, a.Module)
	}
	for _, p := range document.Placements {
		names = append(names, p.Module)
	}
	for _, count := range document.Counts {
		names = append(names, count.Module)
	}
	for _, share := range document.Shares {
		names = append(names, share.Module)
	}
	return names
}

func (d *changeSet) diffEnvironments(current snapshot, wanted []schema.MeshEnvironment) {
	urls := map[string]string{}
	for _, r := range current.repositories {
		urls[repositoryKey(r.URL)] = r.URL
	}
	wanted = slices.Clone(wanted)
	for i := range wanted {
		e := &wanted[i]
		e.URL, e.Allow = cmp.Or(urls[repositoryKey(e.URL)], e.URL), sortedSet(e.Allow)
		if e.Name == api.Previews {
			e.Limit, e.Grace = cmp.Or(e.Limit, new(api.DefaultPreviewLimit)), cmp.Or(e.Grace, new(int(api.DefaultPreviewGrace.Seconds())))
		}
		d.addsModules = d.addsModules || !slices.ContainsFunc(current.environments, func(old schema.MeshEnvironment) bool {
			return old.URL == e.URL && old.Name == e.Name && old.Ref == e.Ref
		})
	}
	environments.diff(d, current.environments, wanted)
}
