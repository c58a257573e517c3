package compose

import (
	"cmp"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/schema"
)

// DefaultDomain returns the domain under which new default host names are chosen.
func (m Mesh) DefaultDomain() string { return cmp.Or(m.Domain, "localhost") }

// DefaultHosts returns the host name of each container that has a route without one. They are one label below the domain,
// also in environments, so that one wildcard covers them all.
func (m Mesh) DefaultHosts(module string, document schema.Manifest) (hosts []api.Domain) {
	for _, r := range document.Resources {
		if !slices.ContainsFunc(r.Routes, func(route schema.Route) bool { return route.Host == "" }) {
			continue
		}
		name := api.Domain{Host: r.ID + "-" + module + "." + m.DefaultDomain(), Module: module, Container: r.ID, Default: true}
		if len(hosts) == 0 { // stored without the container, which may be renamed
			name.Host, name.Container = module+"."+m.DefaultDomain(), ""
		}
		for _, stored := range m.Domains[module] {
			if stored.Default && stored.Container == name.Container {
				name.Host = stored.Host
			}
		}
		name.Container = r.ID
		hosts = append(hosts, name)
	}
	return hosts
}

// routeHost returns the host name of one of a container's routes.
func (e referenceExpander) routeHost(container string, declared schema.Route) (string, *api.Blocked) {
	if declared.Host != "" {
		expanded, blocked := e.expandReferences(declared.Host)
		return e.environmentHost(declared.Host, expanded), blocked
	}
	hosts := e.input.Mesh.DefaultHosts(e.module, e.document)
	return hosts[slices.IndexFunc(hosts, func(d api.Domain) bool { return d.Container == container })].Host, nil
}

// primaryRoute returns the first route that forwards to a container, or to any if container is empty. id is that of the
// route's container, and empty if there is no such route.
func (e referenceExpander) primaryRoute(container string) (id string, _ schema.Route) {
	for _, r := range e.document.Resources {
		for _, route := range r.Routes {
			if route.Port != 0 && cmp.Or(container, r.ID) == r.ID {
				return r.ID, route
			}
		}
	}
	return "", schema.Route{}
}

// primaryHost returns the host name of the primaryRoute, or "".
func (e referenceExpander) primaryHost(container string) (string, *api.Blocked) {
	id, route := e.primaryRoute(container)
	if id == "" {
		return "", nil
	}
	return e.routeHost(id, route)
}

// nameRoutes sets the host names, passwords and conditions of a container's expanded routes.
func (e referenceExpander) nameRoutes(declared schema.Resource, routes []schema.Route) []schema.Route {
	return e.protectRoutes(declared.ID, e.addHostNames(declared, routes))
}

// addHostNames sets the host names of a container's routes, and repeats the routes for each name that an operator has added. A name
// that redirects gets one route.
func (e referenceExpander) addHostNames(declared schema.Resource, routes []schema.Route) (named []protection.Route) {
	for i, route := range routes {
		route.Host, _ = e.routeHost(declared.ID, declared.Routes[i]) // expanding the route has reported any problem
		named = append(named, protection.Route{Route: route, Container: declared.ID})
	}
	own := slices.Clip(named)
	for _, added := range e.input.Mesh.Domains[e.module] {
		if added.Default || slices.ContainsFunc(own, func(r protection.Route) bool { return r.Host == added.Host }) {
			continue
		}
		if added.Redirect != "" {
			if container, _ := e.primaryRoute(added.Container); container == declared.ID {
				named = append(named, protection.Route{Route: schema.Route{Host: added.Host, Redirect: added.Redirect}, Container: declared.ID})
			}
			continue
		}
		primary, _ := e.primaryHost(added.Container)
		for _, route := range own {
			if route.Host == primary {
				route.Host = added.Host
				route.CopyOf = primary
				named = append(named, route)
			}
		}
	}
	return named
}

// routeField returns the value of ${route.host} or ${route.url}.
func (e referenceExpander) routeField(reference schema.Reference) (string, *api.Blocked) {
	host, blocked := e.primaryHost(reference.Name)
	if reference.Field == "host" {
		return host, blocked
	}
	for _, a := range e.input.Mesh.index.assigned[e.node.Name] {
		if !e.input.Mesh.IsIngress(a.Module, a.Node) {
			continue
		}
		if settings, _ := e.input.Mesh.Settings(a); PublicIngressPort(settings) != "443" {
			return "https://" + host + ":" + PublicIngressPort(settings), blocked
		}
	}
	return "https://" + host, blocked
}

// URL returns the value of ${route.url} for a module that need not be assigned yet, or "" if it has no route with a port.
func (m Mesh) URL(module string, document schema.Manifest) string {
	var own Assignment
	var node string
	for _, a := range slices.Backward(m.Assignments) {
		if a.Module == module {
			own = a
		} else if m.IsIngress(a.Module, a.Node) {
			node = a.Node
		}
	}
	settings, _ := resolveSettings(document.Settings, own.Settings) // a missing one leaves the host empty
	c := newComposer(Input{Mesh: m.Indexed(), Node: node})
	e := referenceExpander{composer: c, module: module, document: document, settings: settings, given: own.Settings}
	if host, blocked := e.primaryHost(""); host == "" || blocked != nil {
		return ""
	}
	url, _ := e.routeField(schema.Reference{Kind: schema.RefRoute, Field: "url"})
	return url
}
