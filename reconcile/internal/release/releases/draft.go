package releases

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/splice"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// drafter composes the targets of a release.
type drafter struct {
	*service
	tx       pgx.Tx
	release  *release
	sections map[string]extension.Section
	// pinned holds, by node and module, the versions to compose instead of the assigned ones.
	pinned map[string]map[string]splice.Version
	// stale holds the nodes whose grants or dependencies have changed since they were composed.
	stale map[string]bool
}

func (s *service) newDrafter(tx pgx.Tx, r *release, sections map[string]extension.Section) *drafter {
	return &drafter{service: s, tx: tx, release: r, sections: sections, pinned: map[string]map[string]splice.Version{}, stale: map[string]bool{}}
}

// draftModule composes the nodes that run or will run the release's module, and those of its providers.
func (d *drafter) draftModule(ctx context.Context) error {
	r := d.release
	if r.Rollback != nil {
		return d.draftRollback(ctx)
	}
	endsRollback := r.Kind == api.ReleaseDeploy && !r.KeepBuild && (r.Retry || r.Build != "")
	if err := alignRollbackPins(ctx, d.tx, r.Module, endsRollback); err != nil {
		return err
	}
	if err := r.storeCounts(ctx, d.ext, d.tx); err != nil {
		return err
	}
	return d.withChosenBuild(ctx, func() error { return d.composeTargets(ctx) })
}

func (d *drafter) composeTargets(ctx context.Context) error {
	r := d.release
	changing, err := d.chooseNodes(ctx)
	if err != nil {
		return err
	}
	r.Targets = map[string]target{}
	for _, node := range changing {
		r.Targets[node] = target{Modules: []string{r.Module}}
		if err := d.compose(ctx, node); err != nil {
			return err
		}
	}
	if err := d.draftProviders(ctx); err != nil {
		return err
	}
	return d.ext.Work.EnqueueMany(ctx, d.tx, extension.ComposeKind, sortedKeys(d.stale))
}

// chooseNodes returns the nodes on which the release may add, update or remove its module.
func (d *drafter) chooseNodes(ctx context.Context) ([]string, error) {
	r := d.release
	assignments, err := inventory.AssignmentsTo(ctx, d.tx, r.Module)
	if err != nil {
		return nil, err
	}
	deployed, err := deployedVersions(ctx, d.tx, r.Module)
	if err != nil {
		return nil, err
	}
	var assigned []string
	for _, a := range assignments {
		assigned = append(assigned, a.Node)
	}
	excluded := func(node string) bool {
		return len(r.Only) > 0 && !slices.Contains(r.Only, node) && r.Module != dbcluster.Module
	}
	leaving := slices.DeleteFunc(sortedKeys(deployed), func(node string) bool { return slices.Contains(assigned, node) || excluded(node) })
	assigned = slices.DeleteFunc(assigned, excluded)
	if len(assignments)+len(deployed) == 0 {
		return NodesWithLogins(ctx, d.tx, r.Module)
	}
	if r.Kind == api.ReleaseScale && len(assigned) > 0 {
		err = d.pinDeployedVersion(ctx, deployed, assigned, leaving)
		assigned = sortedKeys(d.pinned)
	}
	return append(assigned, leaving...), err
}

// NodesWithLogins returns the nodes for which a provider has a login of a module. A failed first deploy leaves some.
func NodesWithLogins(ctx context.Context, q extension.Queryer, module string) (nodes []string, err error) {
	err = q.QueryRow(ctx, `
SELECT ARRAY(SELECT name FROM mesh.nodes WHERE name IN (
  SELECT split_part(login, '.', 3) FROM (`+lastPushedSQL+`) d, jsonb_array_elements(body->'resources') r, split_part(r->>'id', '/grant.', 2) login
  WHERE split_part(login, '.', 2) = $1) ORDER BY 1)`, module).Scan(&nodes)
	if err != nil {
		return nil, fmt.Errorf("list the logins of %s: %w", module, err)
	}
	return nodes, nil
}

// pinDeployedVersion pins the module on the nodes where it must be added, resized, stopped or started. A new replica gets
// the settings of the one that it replaces.
func (d *drafter) pinDeployedVersion(ctx context.Context, deployed versions, assigned, leaving []string) error {
	module := d.release.Module
	if len(d.release.Restored) > 0 {
		deployed = d.release.Restored
	}
	stopped, err := inventory.Stopped(ctx, d.tx)
	if err == nil && len(deployed) == 0 {
		deployed, err = lastVersions(ctx, d.tx, module)
	}
	if err != nil {
		return err
	}
	if len(deployed) == 0 {
		return &api.Error{Code: api.CodeBlocked, Message: module + " has not been deployed yet", Remedy: "mesh deploy " + module}
	}
	for _, node := range assigned {
		last, err := delivery.ReadPushed(ctx, d.tx, node)
		if err != nil {
			return err
		}
		resources := last.ResourcesOf(module)
		idle := len(compose.WithoutWorkloads(resources)) == len(resources)
		outcome, _ := last.Outcome(module)
		inRequestedState := idle == slices.Contains(stopped, module) && outcome == api.NodeApplied
		listsMembers := module == dbcluster.Module && dbcluster.IsMember(last.Declaration)
		if last.Has(module) && !listsMembers && !d.release.WithData && d.release.Counts == nil && (!d.release.StopsOrStarts || inRequestedState) {
			continue
		}
		d.pinned[node] = map[string]splice.Version{module: deployed.pick(append([]string{node}, leaving...)...)}
		if err := d.pinNewDependencies(ctx, last, leaving); err != nil {
			return err
		}
	}
	return nil
}

// pinNewDependencies gives each dependency that is new on a node the version that it has on other nodes.
func (d *drafter) pinNewDependencies(ctx context.Context, last delivery.Pushed, leaving []string) error {
	if _, _, err := inventory.AddDependencies(ctx, d.tx, last.Node); err != nil {
		return err
	}
	assignments, err := inventory.AssignmentsOf(ctx, d.tx, last.Node)
	if err != nil {
		return err
	}
	for _, a := range assignments {
		if a.Origin != inventory.OriginBrought || last.Has(a.Module) || a.Module == d.release.Module {
			continue
		}
		elsewhere, err := deployedVersions(ctx, d.tx, a.Module)
		if err != nil {
			return err
		}
		if len(elsewhere) > 0 {
			version := elsewhere.pick(leaving...)
			version.Settings, version.Bindings = a.Settings, a.Bindings
			d.pinned[last.Node][a.Module] = version
		}
	}
	return nil
}

func (d *drafter) compose(ctx context.Context, node string) error {
	r := d.release
	ext := *d.ext
	ext.Parent.Release.KeepsProtection = r.Kind == api.ReleaseRollback || r.Kind == api.ReleaseScale || r.WithData || r.KeepsProtection
	draft, err := d.delivery.ComposeDraft(ctx, &ext, d.tx, node, d.sections[node], d.pinned[node])
	if err != nil {
		return err
	}
	t := d.release.Targets[node]
	t.State, t.Providers, t.Blocked = draft.State, providersOf(draft.Resolution), draft.Blocked
	d.release.Targets[node] = t
	for _, other := range draft.Stale {
		d.stale[other] = true
	}
	d.stale[node] = false
	return nil
}

// draftProviders composes the nodes of the module's past and future providers. Composing a consumer generates its
// grants, so a provider that was composed before it is composed again.
func (d *drafter) draftProviders(ctx context.Context) error {
	if err := d.release.addProviderNodes(ctx, d.tx, d.compose); err != nil {
		return err
	}
	for _, node := range sortedKeys(d.release.Targets) {
		if d.stale[node] {
			if err := d.compose(ctx, node); err != nil {
				return err
			}
		}
	}
	return nil
}

// addProviderNodes calls add for each node that is not a target yet, and either hosts a direct or indirect provider
// of the release's modules or holds one of their grants. add must make the node a target.
func (r *release) addProviderNodes(ctx context.Context, q extension.Queryer, add func(context.Context, string) error) error {
	var queue []provider
	for _, node := range sortedKeys(r.Targets) {
		for _, module := range r.Targets[node].Modules {
			queue = append(queue, provider{Module: module, Node: node})
		}
	}
	holders, err := grantHolders(ctx, q, r.locks)
	if err != nil {
		return err
	}
	for _, node := range holders[r.Module] {
		queue = append(queue, provider{Node: node})
	}
	for seen := map[provider]bool{}; len(queue) > 0; queue = queue[1:] {
		next := queue[0]
		if _, drafted := r.Targets[next.Node]; !drafted {
			if err := add(ctx, next.Node); err != nil {
				return err
			}
		}
		if !seen[next] {
			seen[next], queue = true, append(queue, r.Targets[next.Node].Providers[next.Module]...)
		}
	}
	return nil
}

// grantHolders returns, by consumer, the nodes whose last declaration has one of its grants.
func grantHolders(ctx context.Context, q extension.Queryer, consumers []string) (holders map[string][]string, err error) {
	err = q.QueryRow(ctx, `
SELECT jsonb_object_agg(consumer, names) FROM (
  SELECT consumer, array_agg(DISTINCT node) AS names
  FROM (`+lastPushedSQL+`) d, jsonb_path_query(body, '$.resources[*].id ? (@ like_regex "/grant[.]")') id,
    split_part(split_part(id #>> '{}', '/grant.', 2), '.', 2) consumer
  WHERE consumer = ANY($1) GROUP BY consumer) grouped`, consumers).Scan(&holders)
	if err != nil {
		return nil, fmt.Errorf("list the nodes that hold grants: %w", err)
	}
	return holders, nil
}
