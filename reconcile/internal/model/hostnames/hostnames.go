// Package hostnames lets a host name pass from one module, the holder, to another, the taker, in one push.
//
// Three checks cover such a handover:
//
//   - A taker's desired state ignores the claims that no assignment of the holder has any more ([WithoutDropped]).
//   - A push holds the taker back unless it takes the route from all of the holder's nodes. Otherwise the two become partners.
//   - Only a partner's release may record a route that conflicts with its partner's ([Partners]). A deploy never does.
package hostnames

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// Handover is a declared route that conflicts with one that another module has pushed.
type Handover struct {
	Taker, Holder compose.RouteClaim
}

// IsTaken reports whether a module is held back because of another one's host name.
func IsTaken(b api.Blocked) bool { return b.Reason == compose.HostNameTaken }

// WithoutDropped returns mesh.HostNames without the claims that may pass to the takers. mesh must have all assignments. A name does
// not pass between environments, and a stopped module keeps its names.
func WithoutDropped(mesh compose.Mesh, takers []compose.Assignment) map[string]compose.HostName {
	mesh = mesh.Indexed()
	names := maps.Clone(mesh.HostNames)
	for host, name := range mesh.HostNames {
		wanting := slices.DeleteFunc(slices.Clone(takers), func(a compose.Assignment) bool {
			return !isRefused(mesh, a, host, compose.HostName{Reserved: true})
		})
		if len(wanting) == 0 {
			continue
		}
		name.Claims = slices.DeleteFunc(slices.Clone(name.Claims), func(claim compose.RouteClaim) bool {
			isForeign := func(a compose.Assignment) bool { return mesh.Scope(a.Module) != mesh.Scope(claim.Module) }
			return !slices.ContainsFunc(wanting, isForeign) && isDropped(mesh, claim)
		})
		names[host] = name
	}
	return names
}

func isDropped(mesh compose.Mesh, claim compose.RouteClaim) bool {
	pathTaken := compose.HostName{SharedWith: []string{claim.Module}, Claims: []compose.RouteClaim{{Host: claim.Host, Path: claim.Path}}}
	declares := func(a compose.Assignment) bool {
		return a.Module == claim.Module && isRefused(mesh, a, claim.Host, pathTaken)
	}
	return !slices.Contains(mesh.Stopped, claim.Module) && !slices.ContainsFunc(mesh.Assignments, declares)
}

// isRefused reports whether an assignment would be held back if the mesh had only one host name. That shows whether its routes, once
// expanded, include the name.
func isRefused(mesh compose.Mesh, a compose.Assignment, host string, name compose.HostName) bool {
	mesh.HostNames = map[string]compose.HostName{host: name}
	return slices.ContainsFunc(compose.CheckRoutes(mesh, a), IsTaken)
}

// Claims returns the routes of a declaration's resources, without duplicates.
func Claims(resources []schema.Resource) []compose.RouteClaim {
	claims := []compose.RouteClaim{}
	for i := range resources {
		for _, route := range resources[i].Routes {
			claim := compose.RouteClaim{Module: schema.ModuleOf(resources[i].ID), Host: route.Host, Path: route.Prefix()}
			if !slices.Contains(claims, claim) {
				claims = append(claims, claim)
			}
		}
	}
	return claims
}

// FindHandovers returns the conflicts between a declaration's routes and those that other modules have pushed.
func FindHandovers(mesh compose.Mesh, resources []schema.Resource) []Handover {
	handovers := []Handover{}
	names := mesh.HostNames
	for _, claim := range Claims(resources) {
		for _, other := range names[claim.Host].Claims {
			if other.Module == claim.Module {
				continue
			}
			mesh.HostNames = map[string]compose.HostName{claim.Host: {SharedWith: names[claim.Host].SharedWith, Claims: []compose.RouteClaim{other}}}
			if mesh.CheckRouteClaim(claim, nil) != nil {
				handovers = append(handovers, Handover{Taker: claim, Holder: other})
			}
		}
	}
	return handovers
}

// Partners maps a module that is being sent to the modules that succeed or fail with it, and those to the nodes on which their
// unfinished releases change them.
type Partners map[string]map[string][]string
