// Package status serves the read-only methods that combine data from several extensions: status, behind, why,
// trace and graph. It owns no tables.
package status

import (
	"context"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/reconcile/state"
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
type statusService struct{ Config }

// Extension returns the status extension for the controller to register. Its registered name is "glance",
// which must not change because plugins may depend on it.
func Extension(config Config) extension.Extension {
	s := &statusService{config}
	type mc = extension.MethodContext
	return extension.Extension{
		Name:     "glance",
		Requires: []string{"builds", "delivery"},
		Catalog:  extension.Catalog{Actions: []string{api.SystemStatus.Action, api.ModuleBehind.Action}},
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				// The LongPoll option runs the handler outside a transaction, so that none stays open while
				// it queries the broker.
				extension.Handle(api.SystemStatus, extension.Options{LongPoll: true}, func(ctx context.Context, c *mc, _ api.None) (api.Status, error) {
					return s.meshStatus(ctx, c.Context)
				}),
				// The next three methods are long polls, because they wait for the nodes' declarations to
				// reflect recent changes.
				extension.Handle(api.ModuleBehind, extension.Options{LongPoll: true}, func(ctx context.Context, c *mc, _ api.None) (api.BehindOut, error) {
					return s.listOutOfDateModulesAndNodes(ctx, c.Context)
				}),
				extension.Handle(api.ModuleWhy, extension.Options{LongPoll: true}, func(ctx context.Context, c *mc, in api.WhyIn) (api.WhyOut, error) {
					return s.explainModule(ctx, c.Context, in)
				}),
				extension.Handle(api.ModuleTrace, extension.Options{LongPoll: true}, func(ctx context.Context, c *mc, in api.TraceIn) (api.TraceOut, error) {
					return s.traceDeployment(ctx, c.Context, in)
				}),
				extension.Handle(api.ModuleGraph, extension.Options{}, func(ctx context.Context, c *mc, in api.GraphIn) (api.GraphOut, error) {
					return s.dependencyGraph(ctx, c.Tx, in)
				}),
			}
		},
	}
}

func (s *statusService) meshStatus(ctx context.Context, c *extension.Context) (api.Status, error) {
	status := api.Status{Mesh: s.Mesh, Version: s.Version}
	var err error
	if status.Catalogue, err = builds.Catalogue(ctx, c.Store); err != nil {
		return status, err
	}
	if status.Repositories, err = builds.Repositories(ctx, c.Store); err != nil {
		return status, err
	}
	if status.Notices, err = builds.UnmatchedWebhooks(ctx, c.Store); err != nil {
		return status, err
	}
	if status.Modules, err = s.Builds.Statuses(ctx, c.Store); err != nil {
		return status, err
	}
	if status.Nodes, err = s.Delivery.Nodes(ctx, c.Store, nil, c.Clock.Now()); err != nil {
		return status, err
	}
	if status.Replicas, err = countReplicas(ctx, c, status); err != nil {
		return status, err
	}
	if status.Builders, err = s.Builds.Builders(ctx, c.Store); err != nil {
		return status, err
	}
	if status.State, err = state.Watched(ctx, c); err != nil {
		return status, err
	}
	status.Queue, err = s.Builds.Queue(ctx, c.Store)
	return status, err
}

func (s *statusService) listOutOfDateModulesAndNodes(ctx context.Context, c *extension.Context) (api.BehindOut, error) {
	out := api.BehindOut{Modules: []api.ModuleStatus{}}
	if err := s.Delivery.Await(ctx, c, nil); err != nil {
		return out, err
	}
	var err error
	if out.Catalogue, err = builds.Catalogue(ctx, c.Store); err != nil {
		return out, err
	}
	repositories, err := builds.Repositories(ctx, c.Store)
	if err != nil {
		return out, err
	}
	for _, repository := range repositories {
		if repository.State != catalogue.StateOK {
			out.Unread = append(out.Unread, repository)
		}
	}
	modules, err := s.Builds.Statuses(ctx, c.Store)
	if err != nil {
		return out, err
	}
	for _, module := range modules {
		if len(module.Reasons) > 0 {
			out.Modules = append(out.Modules, module)
		}
		if module.State == catalogue.StateInvalid || module.State == catalogue.StateConflict {
			out.Broken = append(out.Broken, module)
		}
	}
	if out.State, err = state.Watched(ctx, c); err != nil {
		return out, err
	}
	out.Nodes, err = s.Delivery.Behind(ctx, c.Store)
	return out, err
}
