package routing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/schema"
)

// checkSelector refuses a selector if no known version of its module could be protected as it specifies.
// It accepts what it cannot judge yet. The first deploy then protects all host names, or is held back.
func checkSelector(ctx context.Context, q extension.Queryer, mesh compose.Mesh, routes api.RouteSelector) error {
	isDeployed := func(e protection.Entry) bool {
		return e.RouteSelector == routes && slices.Contains(mesh.Protections.Deployed[routes.Target], e.ID)
	}
	if routes.Host+routes.Path == "" || slices.ContainsFunc(mesh.Protections.Entries, isDeployed) { // it may have followed its route to another name
		return nil
	}
	versions, err := knownVersions(ctx, q, mesh, routes.Target)
	if err != nil {
		return err
	}
	isRouted := func(version protection.Module) bool { return len(version.Routes) > 0 }
	// A launch withholds the routes of guarded pages until they are protected.
	if !slices.ContainsFunc(versions, isRouted) || isWithheld(mesh.Manifests[routes.Target], routes) {
		return nil
	}
	var problem error
	for _, version := range versions {
		if problem = version.CheckSelector(routes); problem == nil {
			return nil
		}
	}
	remedy := "mesh route ls " + routes.Target + " lists its routes; to protect all of them, omit the host and path"
	if errors.Is(problem, protection.ErrNotSeparable) {
		remedy = "give the path a route of its own in module.json, or protect a whole route; mesh route ls " + routes.Target + " lists them"
	}
	return invalid(fmt.Sprintf("cannot protect %s: %v", protection.Describe(routes), problem), remedy)
}

// isWithheld reports whether a container without routes has a Traefik rule that names the selector's host and path.
func isWithheld(manifest compose.Manifest, routes api.RouteSelector) bool {
	for _, r := range manifest.Document.Resources {
		for label, rule := range r.Labels {
			isNamed := strings.Contains(strings.ToLower(rule), routes.Host) && strings.Contains(rule, routes.Path)
			if len(r.Routes) == 0 && strings.HasPrefix(label, "traefik.http.routers.") && isNamed {
				return true
			}
		}
	}
	return false
}

// knownVersions returns a module as its source, its newest build and its nodes have it. It returns none if the routes of its next deploy
// are unknown.
func knownVersions(ctx context.Context, q extension.Queryer, mesh compose.Mesh, module string) (versions []protection.Module, _ error) {
	newest, isBuilt := mesh.Manifests[module]
	if !isBuilt {
		return nil, nil
	}
	assignments, err := inventory.AssignmentsTo(ctx, q, module)
	if err != nil {
		return nil, err
	}
	if len(assignments) == 0 {
		if hasRouteWithReference(newest.Document.Resources) {
			return nil, nil
		}
		assignments = []api.Assignment{{}}
	}
	source, err := inventory.ReadSource(ctx, q, module)
	if err != nil {
		return nil, err
	}
	for _, manifest := range []compose.Manifest{predictRoutes(newest, source), newest} {
		for _, a := range assignments {
			versions = append(versions, compose.ProtectedModule(mesh, compose.Assignment{Module: module, Node: a.Node, Settings: a.Settings, Pinned: &manifest}))
		}
	}
	deployed, err := deployedModules(ctx, q, mesh)
	if err != nil {
		return nil, err
	}
	if version, isDeployed := deployed[module]; isDeployed {
		versions = append(versions, version)
	}
	return versions, nil
}

// predictRoutes returns a manifest with the routes that a build of the source would have.
func predictRoutes(manifest compose.Manifest, source schema.Module) compose.Manifest {
	manifest.Document.Settings = source.Settings
	manifest.Document.Resources = slices.Clone(source.Resources)
	if source.Compose != nil {
		for service, routes := range source.Compose.Routes {
			manifest.Document.Resources = append(manifest.Document.Resources, schema.Resource{ID: service, Routes: routes})
		}
	}
	return manifest
}

func hasRouteWithReference(resources []schema.Resource) bool {
	return slices.ContainsFunc(resources, func(r schema.Resource) bool {
		return slices.ContainsFunc(r.Routes, func(route schema.Route) bool { return strings.Contains(route.Host+route.Path, "${") })
	})
}
