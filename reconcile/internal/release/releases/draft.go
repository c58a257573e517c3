package releases

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// drafter composes the targets of a release.
type drafter struct {
	*service
	tx       pgx.Tx
	release  *release
	sections map[string]extension.Section
	// pinned holds, by node and module, the versions to compose instead of the assigned ones.
	pinned map[string]map[string]parts.Version
	// deployed holds the module's versions before the release, by node.
	deployed parts.Versions
	// stale holds the nodes whose grants or dependencies have changed since they were composed.
	stale map[string]bool
	// changing lists the nodes on which the release adds, updates or removes its module. composed has those that have been composed.
	changing []string
	composed map[string]plan.Desired
}

func (s *service) newDrafter(tx pgx.Tx, r *release, sections map[string]extension.Section) *drafter {
	return &drafter{
		service: s, tx: tx, release: r, sections: sections,
		pinned: map[string]map[string]parts.Version{}, stale: map[string]bool{}, composed: map[string]plan.Desired{},
	}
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

func (d *drafter) composeTargets(ctx context.Context) (err error) {
	r := d.release
	if d.changing, err = d.chooseNodes(ctx); err != nil {
		return err
	}
	if err := d.compose(ctx, d.changing); err != nil {
		return err
	}
	if r.Kind == api.ReleaseRollback || r.StopsOrStarts {
		d.skipHeldBackAdditions()
	}
	holders, err := delivery.GrantHolders(ctx, d.tx, r.locks)
	if err != nil {
		return err
	}
	scope := plan.Scope{Module: r.Module, Nodes: d.changing, Holders: holders[r.Module]}
	if err := d.composeProviders(ctx, scope); err != nil {
		return err
	}
	r.Targets = plan.Targets(scope, d.composed)
	return d.ext.Work.EnqueueMany(ctx, d.tx, extension.ComposeKind, sortedKeys(d.stale))
}

// composeProviders composes the nodes of the module's past and future providers. Composing a consumer generates its grants, so a
// provider that was composed before it is composed again.
func (d *drafter) composeProviders(ctx context.Context, scope plan.Scope) error {
	for missing := scope.Missing(d.composed); len(missing) > 0; missing = scope.Missing(d.composed) {
		if err := d.compose(ctx, missing); err != nil {
			return err
		}
	}
	return d.compose(ctx, slices.DeleteFunc(sortedKeys(d.composed), func(node string) bool { return !d.stale[node] }))
}

// addsReplica reports whether the release gives its module to a node that lacks it.
func (d *drafter) addsReplica(node string) bool {
	_, isDeployed := d.deployed[node]
	return !isDeployed && slices.Contains(d.changing, node)
}

// skipHeldBackAdditions keeps an assignment that is held back, and has never run, from blocking the change of the module's replicas.
func (d *drafter) skipHeldBackAdditions() {
	module := d.release.Module
	if !slices.ContainsFunc(d.changing, func(node string) bool { return d.composed[node].Set.Has(module) }) {
		return // the release would remove the replicas that the assignment replaces
	}
	d.changing = slices.DeleteFunc(slices.Clone(d.changing), func(node string) bool {
		return d.addsReplica(node) && slices.ContainsFunc(d.composed[node].Blocked, func(b api.Blocked) bool { return b.Module == module })
	})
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
		return delivery.NodesWithLogins(ctx, d.tx, r.Module)
	}
	if r.Kind == api.ReleaseScale && len(assigned) > 0 {
		err = d.pinDeployedVersion(ctx, deployed, assigned, leaving)
		assigned = sortedKeys(d.pinned)
	}
	return append(assigned, leaving...), err
}

// pinDeployedVersion pins the module on the nodes where it must be added, resized, stopped or started. A new replica gets
// the settings of the one that it replaces.
func (d *drafter) pinDeployedVersion(ctx context.Context, deployed parts.Versions, assigned, leaving []string) error {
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
		listsMembers := module == dbcluster.Module && plan.IsMember(last.Set)
		if last.Has(module) && !listsMembers && !d.release.WithData && d.release.Counts == nil && (!d.release.StopsOrStarts || inRequestedState) {
			continue
		}
		d.pinned[node] = map[string]parts.Version{module: deployed.Pick(append([]string{node}, leaving...)...)}
		if err := d.pinNewDependencies(ctx, last, leaving); err != nil {
			return err
		}
	}
	return nil
}

// pinNewDependencies gives each dependency that is new on a node the version that it has on other nodes.
func (d *drafter) pinNewDependencies(ctx context.Context, last parts.Node, leaving []string) error {
	if !last.Has(d.release.Module) { // otherwise the node's composition has assigned them
		if _, _, err := inventory.AddDependencies(ctx, d.tx, last.Node); err != nil {
			return err
		}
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
			version := elsewhere.Pick(leaving...)
			version.Settings, version.Bindings = a.Settings, a.Bindings
			d.pinned[last.Node][a.Module] = version
		}
	}
	return nil
}

func (d *drafter) compose(ctx context.Context, nodes []string) error {
	requests := make([]desired.Request, len(nodes))
	for i, node := range nodes {
		requests[i] = d.requestFor(node)
	}
	drafts, err := d.composer.Draft(ctx, d.ext, d.tx, requests...)
	if err != nil {
		return err
	}
	for _, draft := range drafts {
		d.composed[draft.Node] = plan.Desired{Set: draft.Set, Providers: plan.ProvidersOf(draft.Resolution), Blocked: draft.Blocked}
		for _, other := range draft.Stale {
			d.stale[other] = true
		}
		d.stale[draft.Node] = false
	}
	return nil
}

func (d *drafter) requestFor(node string) desired.Request {
	r := d.release
	isDeploy := r.Kind == api.ReleaseDeploy && !r.WithData
	stopsOrStarts := ((r.Kind == api.ReleaseScale && r.StopsOrStarts) || r.WithData) && !d.addsReplica(node)
	return desired.Request{
		Node: node, Sections: d.sections[node], Versions: d.pinned[node],
		KeepsProtection:  r.Kind == api.ReleaseRollback || r.Kind == api.ReleaseScale || r.WithData || r.KeepsProtection,
		RefusesPlaintext: isDeploy || (d.addsReplica(node) && r.Run.Kind != api.RunRestore),
		Reverts:          r.Kind == api.ReleaseRollback || stopsOrStarts,
	}
}
