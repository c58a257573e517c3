package inventory

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
)

// checkPushedClaim is [compose.Mesh.CheckRouteClaim] for a route that is being sent. It ignores the claim of a partner in the same
// push, unless that has the route on a node that its release does not change.
func checkPushedClaim(ctx context.Context, q Queryer, mesh compose.Mesh, claim compose.RouteClaim, partners map[string][]string) (*api.Blocked, error) {
	taken := mesh.CheckRouteClaim(claim, nil)
	if taken == nil || len(partners) == 0 {
		return taken, nil
	}
	passing, err := store.Value[[]compose.RouteClaim](ctx, q, "list the routes of "+claim.Host+" that pass to "+claim.Module, `
SELECT jsonb_agg(jsonb_build_object('Module', module, 'Host', host, 'Path', path)) FROM (
  SELECT module, host, path FROM mesh.routes WHERE host = $1 AND $2::jsonb ? module GROUP BY 1, 2, 3
  HAVING bool_and(NOT stopped AND (removed_in IS NOT NULL OR $2::jsonb->module ? node))
  EXCEPT SELECT module, host, path FROM mesh.retained_routes) claims`, claim.Host, partners)
	if err != nil {
		return nil, err
	}
	name := mesh.HostNames[claim.Host]
	name.Claims = slices.DeleteFunc(slices.Clone(name.Claims), func(other compose.RouteClaim) bool { return slices.Contains(passing, other) })
	mesh.HostNames = map[string]compose.HostName{claim.Host: name}
	return mesh.CheckRouteClaim(claim, nil), nil
}

// checkRoutesWithHandovers is [compose.CheckRoutes], but accepts a host name that its holder drops with the next push.
func checkRoutesWithHandovers(ctx context.Context, q Queryer, mesh compose.Mesh, a compose.Assignment) ([]api.Blocked, error) {
	blocked := compose.CheckRoutes(mesh, a)
	if !slices.ContainsFunc(blocked, hostnames.IsTaken) {
		return blocked, nil
	}
	all, err := Mesh(ctx, q)
	if err != nil {
		return nil, err
	}
	mesh.HostNames = hostnames.WithoutDropped(all, []compose.Assignment{a})
	return compose.CheckRoutes(mesh, a), nil
}

// checkTogetherWithHandovers is the same for [compose.CheckRoutesTogether].
func checkTogetherWithHandovers(mesh compose.Mesh, modules []string) []api.Blocked {
	var takers []string
	names := mesh.HostNames
	for {
		blocked := compose.CheckRoutesTogether(mesh, modules)
		if len(blocked) == 0 || !hostnames.IsTaken(blocked[0]) || slices.Contains(takers, blocked[0].Module) {
			return blocked
		}
		takers = append(takers, blocked[0].Module)
		assignments := slices.DeleteFunc(slices.Clone(mesh.Assignments), func(a compose.Assignment) bool { return !slices.Contains(takers, a.Module) })
		mesh.HostNames = names
		mesh.HostNames = hostnames.WithoutDropped(mesh, assignments)
	}
}
