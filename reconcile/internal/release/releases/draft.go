package releases

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/splice"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/replicas"
)

// drafter composes the targets of a release.
type drafter struct {
	*service
	tx       pgx.Tx
	release  *release
	sections map[string]extension.Section
	// pinned holds, by node and module, the versions to compose instead of the assigned ones.
	pinned map[string]map[string]splice.Version
	// deployed holds the module's versions before the release, by node.
	deployed versions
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
	if r.Kind == api.ReleaseDeploy && !r.KeepBuild {
		if err := d.restoreRolledBackInputs(ctx); err != nil {
			return err
		}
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
	if r.Kind == api.ReleaseRollback || r.StopsOrStarts {
		d.skipHeldBackAdditions()
	}
	if err := d.draftProviders(ctx); err != nil {
		return err
	}
	return d.ext.Work.EnqueueMany(ctx, d.tx, extension.ComposeKind, sortedKeys(d.stale))
}

// addsReplica reports whether the release gives its module to a node that lacks it.
func (d *drafter) addsReplica(node string) bool {
	_, isDeployed := d.deployed[node]
	return !isDeployed && d.release.Targets[node].changes(d.release.Module)
}

// skipHeldBackAdditions keeps an assignment that is held back, and has never run, from blocking the change of the module's replicas.
func (d *drafter) skipHeldBackAdditions() {
	r := d.release
	if len(r.targetVersions()) == 0 { // the release would remove the replicas that the assignment replaces
		return
	}
	for node, t := range r.Targets {
		if d.addsReplica(node) && len(t.blockedReasons(r.Module)) > 0 {
			delete(r.Targets, node)
		}
	}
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
	d.deployed = deployed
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
		return replicas.NodesWithLogins(ctx, d.tx, r.Module)
	}
	if r.Kind == api.ReleaseScale && len(assigned) > 0 {
		err = d.pinDeployedVersion(ctx, deployed, assigned, leaving)
		assigned = sortedKeys(d.pinned)
	}
	return append(assigned, leaving...), err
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
	isDeploy := r.Kind == api.ReleaseDeploy && !r.WithData
	ext.Parent.Release.RefusesPlaintext = isDeploy || (d.addsReplica(node) && r.Run.Kind != api.RunRestore)
	stopsOrStarts := ((r.Kind == api.ReleaseScale && r.StopsOrStarts) || r.WithData) && !d.addsReplica(node)
	ext.Parent.Release.Reverts = r.Kind == api.ReleaseRollback || stopsOrStarts
	draft, err := d.delivery.ComposeDraft(ctx, &ext, d.tx, node, d.sections[node], d.pinned[node])
	if err != nil {
		return err
	}
	t := d.release.Targets[node]
	t.State = stateOf(draft.State)
	t.Providers = providersOf(draft.Resolution)
	t.Blocked = draft.Blocked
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
	r := d.release
	holders, err := replicas.GrantHolders(ctx, d.tx, r.locks)
	if err != nil {
		return err
	}
	_, err = walkProviders(r, holders[r.Module], func(node string) (_ map[string][]provider, err error) {
		if _, drafted := r.Targets[node]; !drafted {
			err = d.compose(ctx, node)
		}
		return r.Targets[node].Providers, err
	})
	if err != nil {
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

// walkProviders returns, by node, the module and the direct and indirect providers that a release of it concerns there. The nodes
// that hold one of its grants have an entry too. providersOn returns a node's providers by consumer, and is called for each entry.
func walkProviders(r *release, holders []string, providersOn func(node string) (map[string][]provider, error)) (map[string][]string, error) {
	var queue []provider
	for _, node := range sortedKeys(r.Targets) {
		queue = append(queue, provider{Module: r.Module, Node: node})
	}
	modulesOn := map[string][]string{}
	for _, node := range holders {
		modulesOn[node] = nil
		if _, err := providersOn(node); err != nil {
			return nil, err
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		next := queue[0]
		if slices.Contains(modulesOn[next.Node], next.Module) {
			continue
		}
		modulesOn[next.Node] = append(modulesOn[next.Node], next.Module)
		used, err := providersOn(next.Node)
		if err != nil {
			return nil, err
		}
		queue = append(queue, used[next.Module]...)
	}
	return modulesOn, nil
}
