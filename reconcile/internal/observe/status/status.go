// Package status serves the read-only methods that combine data from several extensions: status, the
// overviews, behind, why, trace and graph. Its function assess is the only judge of a module's health, whose verdict
// those methods, mesh doctor, the events and the metrics all show.
package status

import (
	"context"
	"embed"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/state"
	"github.com/mesh-control/mesh/registry"
)

// Config holds the extensions and the registry client that the status methods read from.
type Config struct {
	Mesh, Version string
	Builds        *builds.Builds
	Delivery      *delivery.Delivery
	Registry      func(context.Context, inventory.Queryer) (*registry.Client, error) // returns a read-only client for the active registry
}

// statusService implements the API methods behind `mesh status`, `mesh why` and related commands.
type statusService struct {
	Config
	started time.Time // when this controller started
}

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Extension returns the status extension for the controller to register. Its registered name is "glance",
// which must not change because plugins may depend on it.
func Extension(config Config) extension.Extension {
	s := &statusService{Config: config}
	return extension.Extension{
		Name:       "glance",
		Requires:   []string{"builds", "delivery"},
		Catalog:    extension.Catalog{Actions: []string{api.SystemStatus.Action, api.ModuleBehind.Action}},
		API:        s.apiMethods,
		Migrations: extension.Migrations(migrationFiles, "glance"),
		SelfCheck:  s.checkModules,
		Reconcilers: []extension.Reconciler{{
			Name: "module.health", ShardBy: extension.ShardNone, Run: s.publishHealthChanges,
			Periodic: []extension.Periodic{{Key: "all", Every: healthInterval}},
		}},
		Start: func(_ context.Context, c *extension.Context) error { s.started = c.Clock.Now(); return nil },
	}
}

func (s *statusService) apiMethods(*extension.Context) []extension.Method {
	// LongPoll runs a handler outside a transaction. Most of these need that to query the broker, to run queries in
	// parallel, or to wait for the nodes' declarations to reflect recent changes.
	filtered := extension.Options{LongPoll: true, Filtered: true}
	return []extension.Method{
		extension.Handle(api.SystemStatus, filtered, s.meshStatus),
		extension.Handle(api.SystemAccess, extension.Options{LongPoll: true, Own: true}, describeAccess),
		extension.Handle(api.ModuleBehind, filtered, s.listOutOfDateModulesAndNodes),
		extension.Handle(api.ModuleTrace, filtered, s.traceDeployment),
		extension.Handle(api.ModuleShow, onModule(func(in api.ModuleRef) string { return in.Module }), s.showModule),
		extension.Handle(api.ModuleWhy, onModule(func(in api.WhyIn) string { return in.Module }), s.explainModule),
		extension.Handle(api.ModuleGraph, onModule(func(in api.GraphIn) string { return in.Module }), s.dependencyGraph),
		extension.Handle(api.ModuleOverview, extension.Options{
			LongPoll: true, Filtered: true, Validate: extension.Valid(validateModuleOverview),
		}, s.moduleOverview),
		extension.Handle(api.NodeOverview, extension.Options{
			Filtered: true, Validate: extension.Valid(func(in api.NodeOverviewIn) error { return validateListing(in.Page, in.Search) }),
		}, nodeOverview),
		extension.Handle(api.ResourceList, extension.Options{
			Filtered: true, Resources: extension.On("module", func(in api.ResourceListIn) string { return in.Module }),
		}, s.listResources),
	}
}

func onModule[In any](module func(In) string) extension.Options {
	return extension.Options{LongPoll: true, Filtered: true, Resources: extension.On("module", module)}
}

func (s *statusService) meshStatus(ctx context.Context, c *extension.MethodContext, _ api.None) (api.Status, error) {
	status := api.Status{Mesh: s.Mesh, Version: s.Version, Builders: []api.Builder{}, Limited: c.Scope.Limited}
	var snap *snapshot
	group, groupCtx := errgroup.WithContext(ctx)
	group.Go(func() (err error) {
		snap, err = s.loadHealth(groupCtx, c.Context, delivery.NodeFilter{Scope: c.Scope})
		return err
	})
	group.Go(func() error { return s.addSources(groupCtx, c, &status) })
	group.Go(func() (err error) {
		status.Rehearsal, err = extension.IsRehearsal(groupCtx, c.Store)
		return err
	})
	if !c.Scope.Limited {
		group.Go(func() (err error) {
			status.Builders, err = s.Builds.Builders(groupCtx, c.Store)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return api.Status{}, err
	}
	status.Nodes, status.Modules = delivery.APINodes(snap.replicas.nodes), snap.modules
	var built, deployed []string
	ownRepository := snap.ownRepository()
	for _, module := range status.Modules {
		built = append(built, module.BuiltFrom)
		summary := snap.summarize(module)
		health := verdict(summary)
		health.Unused = isIncluded(module, ownRepository) && isUnused(summary)
		health.Deployed = summary.Deployed
		if health.Deployed != nil {
			deployed = append(deployed, health.Deployed.Manifest)
		}
		status.Health = append(status.Health, health)
		if len(summary.Replicas.Nodes) > 0 || summary.Replicas.Stopped {
			status.Replicas = append(status.Replicas, summary.Replicas)
		}
	}
	var err error
	status.Commits, err = builds.Commits(ctx, c.Store, distinctNonEmpty(built))
	if err != nil {
		return api.Status{}, err
	}
	serving, err := builds.CommitsOfManifests(ctx, c.Store, distinctNonEmpty(deployed))
	if err != nil {
		return api.Status{}, err
	}
	for _, health := range status.Health {
		if health.Deployed != nil {
			health.Deployed.Commit = serving[health.Deployed.Manifest]
		}
	}
	status.PinnedCommits, err = builds.CommitsOfManifests(ctx, c.Store, pinnedManifests(status.Nodes))
	return status, err
}

func pinnedManifests(nodes []api.Node) []string {
	var digests []string
	for _, node := range nodes {
		for _, module := range node.Modules {
			if module.Pin != nil {
				digests = append(digests, module.Pin.At)
			}
		}
	}
	return distinctNonEmpty(digests)
}

// addSources fills in the parts of the status that describe repositories and builds.
func (s *statusService) addSources(ctx context.Context, c *extension.MethodContext, status *api.Status) (err error) {
	if status.Catalogue, err = builds.Catalogue(ctx, c.Store); err != nil {
		return err
	}
	repositories, err := s.Builds.ListRepositories(ctx, c.Store, c.Scope)
	if err != nil {
		return err
	}
	status.Repositories, status.Notices = repositories.Repositories, repositories.Notices
	if !c.Scope.Limited {
		if status.State, err = state.Watched(ctx, c.Context); err != nil {
			return err
		}
	}
	status.Queue, err = s.Builds.Queue(ctx, c.Store)
	return err
}

func (s *statusService) listOutOfDateModulesAndNodes(ctx context.Context, c *extension.MethodContext, _ api.None) (api.BehindOut, error) {
	out := api.BehindOut{Modules: []api.ModuleStatus{}}
	if err := s.Delivery.Await(ctx, c.Context, nil); err != nil {
		return out, err
	}
	var status api.Status
	if err := s.addSources(ctx, c, &status); err != nil {
		return out, err
	}
	out.Catalogue, out.State = status.Catalogue, status.State
	for _, repository := range status.Repositories {
		if repository.State != catalogue.StateOK {
			out.Unread = append(out.Unread, repository)
		}
	}
	modules, err := s.Builds.StatusesOf(ctx, c.Store, c.Scope.IDs("module"))
	if err != nil {
		return out, err
	}
	for _, module := range modules {
		if len(module.Reasons) > 0 {
			out.Modules = append(out.Modules, module)
		}
		if len(module.NewerImages) > 0 {
			out.Updatable = append(out.Updatable, module)
		}
		switch {
		case module.State == catalogue.StateInvalid, module.State == catalogue.StateConflict:
			out.Broken = append(out.Broken, module)
		case module.State != catalogue.StateRemoved && module.Error != "": // the error is that of the other module.json
			out.Contested = append(out.Contested, module)
		}
	}
	out.Nodes, err = s.listBehindNodes(ctx, c)
	return out, err
}
