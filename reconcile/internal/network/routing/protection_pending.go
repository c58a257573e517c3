package routing

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/schema"
)

// deployedModules returns the modules that have routes on some node, with those routes.
func deployedModules(ctx context.Context, q extension.Queryer, mesh compose.Mesh) (map[string]protection.Module, error) {
	byModule, err := store.Value[map[string][]protection.Route](ctx, q, "list the deployed routes", `
SELECT jsonb_object_agg(module, routes) FROM (
  SELECT module, jsonb_agg(DISTINCT route) AS routes FROM mesh.routes WHERE removed_in IS NULL AND NOT stopped GROUP BY module) m`)
	if err != nil {
		return nil, err
	}
	modules := map[string]protection.Module{}
	for name, routes := range byModule {
		module := protection.Module{Subject: protection.SubjectOf(name, mesh.Environments), Routes: routes}
		for _, r := range routes {
			for _, claim := range mesh.HostNames[r.Host].Claims {
				module.Claims = append(module.Claims, protection.Claim(claim))
			}
		}
		modules[name] = module
	}
	return modules, nil
}

// modulesAwaiting returns the sorted modules whose next deploy changes the protection of a route, such that it matches.
func modulesAwaiting(ctx context.Context, q extension.Queryer, mesh compose.Mesh, match func(next schema.Route) bool) ([]string, error) {
	return selectDeployed(ctx, q, mesh, func(deployed, next []protection.Route) bool {
		return slices.ContainsFunc(changedRoutes(next, deployed), match)
	})
}

// modulesLosing returns the sorted modules whose next deploy takes one of the passwords or conditions from a route.
func modulesLosing(ctx context.Context, q extension.Queryer, ids []string) ([]string, error) {
	mesh, err := inventory.MeshOf(ctx, q, "")
	if err != nil {
		return nil, err
	}
	return selectDeployed(ctx, q, mesh, func(deployed, next []protection.Route) bool {
		return slices.ContainsFunc(changedRoutes(deployed, next), func(r schema.Route) bool { return requiresAny(r, ids) })
	})
}

func selectDeployed(ctx context.Context, q extension.Queryer, mesh compose.Mesh, match func(deployed, next []protection.Route) bool) ([]string, error) {
	modules, err := deployedModules(ctx, q, mesh)
	if err != nil {
		return nil, err
	}
	selected := []string{}
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		if match(modules[name].Routes, mesh.Protections.Next(modules[name])) {
			selected = append(selected, name)
		}
	}
	return selected, nil
}

// changedRoutes returns the routes that others lacks.
func changedRoutes(routes, others []protection.Route) (changed []schema.Route) {
	for _, r := range routes {
		if !slices.ContainsFunc(others, func(other protection.Route) bool { return other.Route == r.Route }) {
			changed = append(changed, r.Route)
		}
	}
	return changed
}

func requiresAny(r schema.Route, ids []string) bool {
	return slices.ContainsFunc(protection.ParseIDs(r.PasswordID).List(), func(id string) bool { return slices.Contains(ids, id) })
}
