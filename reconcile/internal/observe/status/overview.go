package status

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/machines/sandboxes"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
	"github.com/mesh-control/mesh/schema"
)

// snapshot holds the state of some modules, from their commits to their nodes. The maps are keyed by module, unless
// noted otherwise.
type snapshot struct {
	modules    []api.ModuleStatus
	replicas   *replicaCounter
	builds     map[string]*api.Build
	releases   map[string]*api.Release
	schedules  map[string][]jobs.Schedule
	sandboxes  map[string][]api.SandboxPool
	removals   map[string]moduledata.Hold
	incomplete map[string]*api.Error
	routes     map[string][]api.Route
	manifests  map[string]schema.Manifest // by digest
	commits    map[string]api.Commit      // by hash
}

// loadSnapshot reads the named modules, or all if names is nil. It also describes the versions in extraManifests.
func (s *statusService) loadSnapshot(ctx context.Context, c *extension.MethodContext, names []string, extraManifests ...string) (*snapshot, error) {
	snap, err := s.loadHealth(ctx, c.Context, delivery.NodeFilter{Modules: names, Scope: c.Scope})
	if err != nil {
		return nil, err
	}
	routes, err := routing.Routes(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	snap.routes = map[string][]api.Route{}
	for _, route := range routes {
		snap.routes[route.Module] = append(snap.routes[route.Module], route)
	}
	return snap, snap.loadVersions(ctx, c.Store, extraManifests)
}

// loadHealth reads the part of a snapshot that decides the health of the filter's modules, or else of its scope's. It
// omits routes, manifests and commits.
func (s *statusService) loadHealth(ctx context.Context, c *extension.Context, filter delivery.NodeFilter) (*snapshot, error) {
	snap := &snapshot{}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		snap.replicas, err = loadReplicaCounter(ctx, c, filter)
		return err
	})
	group.Go(func() error { return s.loadModuleHistory(ctx, c.Store, filter, snap) })
	return snap, group.Wait()
}

func (s *statusService) loadModuleHistory(ctx context.Context, q extension.Queryer, filter delivery.NodeFilter, snap *snapshot) (err error) {
	names := filter.Modules
	if names == nil {
		names = filter.Scope.IDs("module")
	}
	if snap.modules, err = s.Builds.StatusesOf(ctx, q, names); err != nil {
		return err
	}
	known := make([]string, len(snap.modules))
	for i, module := range snap.modules {
		known[i] = module.Module
	}
	if snap.builds, err = builds.Newest(ctx, q, known); err != nil {
		return err
	}
	if err := builds.LocateInQueue(ctx, q, filter.Scope, slices.Collect(maps.Values(snap.builds))); err != nil {
		return err
	}
	if snap.releases, err = releases.Newest(ctx, q, filter.Scope, known); err != nil {
		return err
	}
	if snap.removals, err = moduledata.Removals(ctx, q); err != nil {
		return err
	}
	if snap.incomplete, err = inventory.IncompleteData(ctx, q); err != nil {
		return err
	}
	if snap.sandboxes, err = sandboxes.Pools(ctx, q, snap.modules); err != nil {
		return err
	}
	schedules, err := jobs.Schedules(ctx, q)
	if err != nil {
		return err
	}
	snap.schedules = map[string][]jobs.Schedule{}
	for _, schedule := range schedules {
		module := schema.ModuleOf(schedule.Job)
		snap.schedules[module] = append(snap.schedules[module], schedule)
	}
	return nil
}

// loadVersions reads the newest and running manifests, and the descriptions of the commits.
func (snap *snapshot) loadVersions(ctx context.Context, q extension.Queryer, digests []string) (err error) {
	var hashes []string
	for _, module := range snap.modules {
		hashes, digests = append(hashes, module.Commit), append(digests, module.Digest)
		for _, node := range snap.replicas.nodesOf[module.Module] {
			digests = append(digests, node.On(module.Module).Running)
		}
	}
	if snap.manifests, err = inventory.Documents(ctx, q, distinctNonEmpty(digests)); err != nil {
		return err
	}
	for digest := range snap.manifests {
		hashes = append(hashes, snap.manifests[digest].Source.Commit)
	}
	snap.commits, err = builds.Commits(ctx, q, distinctNonEmpty(hashes))
	return err
}

func distinctNonEmpty(values []string) []string {
	set := map[string]bool{}
	for _, value := range values {
		set[value] = true
	}
	delete(set, "")
	return slices.Sorted(maps.Keys(set))
}

func (snap *snapshot) commit(hash string) api.Commit {
	commit := snap.commits[hash]
	commit.Hash = hash
	return commit
}

func (snap *snapshot) summarize(module api.ModuleStatus) api.ModuleSummary {
	name := module.Module
	summary := api.ModuleSummary{
		Module: name, Environment: module.Environment, Repository: module.Repository, Path: module.Path,
		Build: snap.builds[name], Built: module.Digest != "" && len(module.Reasons) == 0, Manifest: module.Digest,
		Release: snap.releases[name], Replicas: snap.replicas.count(module), Routes: snap.routes[name], PromotedFrom: module.PromotedFrom,
	}
	if module.PromotedFrom != "" {
		summary.Commit = new(snap.commit(module.BuiltFrom))
	} else if hash := cmp.Or(module.Commit, module.BuiltFrom); hash != "" {
		summary.Commit = new(snap.commit(hash))
	}
	if digest := commonManifest(summary.Replicas.Nodes); digest != "" {
		summary.Deployed = &api.Version{Manifest: digest, Commit: snap.commit(snap.manifests[digest].Source.Commit)}
	}
	summary.Replicas.Sandboxes = snap.sandboxes[name]
	assess(&summary, module, snap.replicas.nodesOf[name], snap.schedules[name], snap.removals[name], snap.incomplete[name] != nil)
	return summary
}

// commonManifest returns the manifest that most replicas run, or "".
func commonManifest(replicas []api.Replica) (common string) {
	counts := map[string]int{}
	for _, replica := range replicas {
		if replica.Manifest == "" {
			continue
		}
		if counts[replica.Manifest]++; counts[replica.Manifest] > counts[common] {
			common = replica.Manifest
		}
	}
	return common
}

var healthOrder = []string{api.HealthProblem, api.HealthProgressing, api.HealthBehind, api.HealthLive, api.HealthIdle}

func validateModuleOverview(in api.ModuleOverviewIn) error {
	if in.Health != "" && !slices.Contains(healthOrder, in.Health) {
		return fmt.Errorf("unknown health %q: use one of %s", in.Health, strings.Join(healthOrder, ", "))
	}
	return validateListing(in.Page, in.Search)
}

func (s *statusService) moduleOverview(ctx context.Context, c *extension.MethodContext, in api.ModuleOverviewIn) (api.ModuleOverviewOut, error) {
	out := api.ModuleOverviewOut{Totals: map[string]int{}}
	snap, err := s.loadSnapshot(ctx, c, c.Scope.IDs("module"))
	if err != nil {
		return out, err
	}
	search, ownRepository := newSearch(in.Search), snap.ownRepository()
	var matches []*api.ModuleSummary
	for _, module := range snap.modules {
		out.Environments = append(out.Environments, module.Environment)
		summary := snap.summarize(module)
		summary.Included = isIncluded(module, ownRepository)
		if (in.Environment != "" && in.Environment != module.Environment) || !search.matches(func() []string { return moduleSearchText(summary) }) {
			continue
		}
		if in.HideUnused && (summary.Included || module.State == catalogue.StateRemoved) && isUnused(summary) {
			out.Hidden++
			continue
		}
		if out.Totals[summary.Health]++; in.Health == "" || in.Health == summary.Health {
			matches = append(matches, &summary)
		}
	}
	rank := func(m *api.ModuleSummary) int {
		if in.IncludedLast && m.Included && m.Health != api.HealthProblem {
			return len(healthOrder) + slices.Index(healthOrder, m.Health)
		}
		return slices.Index(healthOrder, m.Health)
	}
	slices.SortStableFunc(matches, func(a, b *api.ModuleSummary) int { return rank(a) - rank(b) })
	out.Environments, out.Total, out.Modules = distinctNonEmpty(out.Environments), len(matches), pageOf(matches, in.Page)
	out.Catalogue, err = builds.Catalogue(ctx, c.Store)
	return out, err
}

// ownRepository returns the controller's repository, or "" if the snapshot lacks that module.
func (snap *snapshot) ownRepository() string {
	if i := slices.IndexFunc(snap.modules, func(m api.ModuleStatus) bool { return m.Module == "controller" }); i >= 0 {
		return snap.modules[i].Repository
	}
	return ""
}

// isIncluded reports whether a module is part of Mesh, or one of the providers or examples in Mesh's own repository.
func isIncluded(module api.ModuleStatus, ownRepository string) bool {
	dir, _, _ := strings.Cut(module.Path, "/")
	isShipped := ownRepository != "" && module.Repository == ownRepository && (dir == "modules" || dir == "examples")
	return isShipped || ownmodules.Has(module.Module)
}

func isUnused(m api.ModuleSummary) bool {
	return m.Health == api.HealthIdle && len(m.Replicas.Nodes) == 0 && !m.Replicas.Stopped
}

func moduleSearchText(m api.ModuleSummary) []string {
	text := []string{m.Module, m.Repository, m.Environment}
	if m.Commit != nil {
		text = append(text, m.Commit.Hash, m.Commit.Subject, m.Commit.Author)
	}
	if m.Deployed != nil {
		text = append(text, m.Deployed.Commit.Hash, m.Deployed.Commit.Subject)
	}
	for _, route := range m.Routes {
		text = append(text, route.Host+route.Path)
	}
	for _, replica := range m.Replicas.Nodes {
		text = append(text, replica.Node)
	}
	return text
}
