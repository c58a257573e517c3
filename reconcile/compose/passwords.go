package compose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/schema"
)

// PasswordID returns the ID of the password that a module's expanded route requires, or "". If the route is a copy for an
// added name, copiedHost is the host name of the original.
func (m Mesh) PasswordID(module string, route schema.Route, copiedHost string) string {
	for _, p := range m.Passwords {
		if protection.Selects(p.RouteSelector, protection.SubjectOf(module, m.Environments), route, copiedHost) {
			return p.ID
		}
	}
	return ""
}

// protections returns m.Protections, or else those of m.Passwords.
func (m Mesh) protections() protection.Set {
	set := m.Protections
	if set.Entries == nil {
		for _, p := range m.Passwords {
			set.Entries = append(set.Entries, protection.Entry{RouteSelector: p.RouteSelector, ID: p.ID})
		}
	}
	return set
}

// ProtectedModule returns an assignment's version as package protection sees it. It omits the routes whose references cannot be
// expanded yet.
func ProtectedModule(mesh Mesh, a Assignment) protection.Module {
	return newComposer(Input{Mesh: mesh.Indexed(), Node: a.Node}).protectedModule(a)
}

func (c *composer) protectedModule(a Assignment) protection.Module {
	manifest, _ := c.input.Mesh.Manifest(a)
	settings, _ := resolveSettings(manifest.Document.Settings, a.Settings)
	e := referenceExpander{composer: c, module: a.Module, document: manifest.Document, settings: settings, given: a.Settings}
	return e.withRoutes(e.routesExcept(""))
}

// protectRoutes returns a container's named routes with what they require, and with one for each protected path below them.
func (e referenceExpander) protectRoutes(container string, named []protection.Route) (routes []schema.Route) {
	if set := e.input.Mesh.protections(); !set.IsEmpty() && len(named) > 0 {
		named = set.Protect(e.withRoutes(append(named, e.routesExcept(container)...)))
	}
	for _, r := range named {
		if r.Container == container {
			routes = append(routes, r.Route)
		}
	}
	return routes
}

// routesExcept returns the named routes of the module's other containers. Only their host names and paths are expanded.
func (e referenceExpander) routesExcept(container string) (all []protection.Route) {
	for _, declared := range e.document.Resources {
		if declared.ID == container {
			continue
		}
		routes := slices.Clone(declared.Routes)
		var blocked *api.Blocked
		for i, route := range routes {
			_, hostProblem := e.routeHost(declared.ID, route)
			path, pathProblem := e.expandReferences(route.Path)
			routes[i].Path = path
			blocked = cmp.Or(blocked, hostProblem, pathProblem)
		}
		if blocked == nil {
			all = append(all, e.addHostNames(declared, routes)...)
		}
	}
	return all
}

func (e referenceExpander) withRoutes(routes []protection.Route) protection.Module {
	mesh := e.input.Mesh
	module := protection.Module{Subject: protection.SubjectOf(e.module, mesh.Environments), Routes: routes}
	hosts := map[string]bool{}
	for _, r := range routes {
		hosts[r.Host] = true
		hosts[strings.TrimPrefix(r.Host, module.Environment+".")] = true
	}
	if mesh.Protections.KeepsDeployed {
		for host, name := range mesh.HostNames {
			if slices.ContainsFunc(name.Claims, func(c RouteClaim) bool { return c.Module == e.module }) {
				hosts[host] = true
			}
		}
	}
	for host := range hosts {
		for _, claim := range mesh.HostNames[host].Claims {
			module.Claims = append(module.Claims, protection.Claim(claim))
		}
	}
	for _, h := range mesh.Handovers[e.module] {
		module.Replaces = append(module.Replaces, h.Previous)
	}
	for _, old := range mesh.Protections.Served {
		if hasSameDirectory(mesh.Manifests[old.Module].Document.Source, e.document.Source) {
			module.Replaces = append(module.Replaces, old.Module)
		}
	}
	return module
}

func hasSameDirectory(a, b schema.Source) bool {
	return a.Repository != "" && a.Repository == b.Repository && a.Path == b.Path && a.Environment == b.Environment
}

// checkProtections holds a module back unless its routes can be protected as the entries specify. A stopped module serves nothing.
func (c *composer) checkProtections(module string, resources []schema.Resource) []api.Blocked {
	mesh := c.input.Mesh
	set := mesh.protections()
	if set.IsEmpty() || slices.Contains(mesh.Stopped, module) {
		return nil
	}
	assignment := Assignment{Module: module}
	for _, a := range mesh.index.assigned[c.input.Node] {
		if a.Module == module {
			assignment = a
		}
	}
	blocked := set.Check(c.protectedModule(assignment), resources)
	for i := range blocked {
		blocked[i].Reason = RouteInvalid
	}
	return blocked
}
