package composefile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// withheldRoutes describes a service that lacks a route which the project specifies. No route is guessed for it.
type withheldRoutes struct {
	routes []schema.Route // that a guarded service gets once the user asks for them
	guards []guard
}

func (c *converter) withhold(service string) *withheldRoutes {
	if c.withheld[service] == nil {
		c.withheld[service] = &withheldRoutes{}
	}
	return c.withheld[service]
}

func (c *converter) isGuarded(service string) bool {
	return c.withheld[service] != nil && len(c.withheld[service].guards) > 0
}

// proxyLabels returns all labels of each service that a proxy may read, with their keys in lower case.
func (c *converter) proxyLabels() map[string]types.Mapping {
	all := map[string]types.Mapping{}
	for _, s := range c.services {
		labels := c.readLabels(s)
		if s.Deploy != nil {
			labels = labels.Merge(types.Mapping(s.Deploy.Labels))
		}
		all[s.Name] = types.Mapping{}
		for label, value := range sortedByKey(labels) {
			all[s.Name][strings.ToLower(label)] = value
		}
	}
	return all
}

// collectProxyRoutes adds the routes of Traefik's labels, and records the guards of any proxy.
func (c *converter) collectProxyRoutes() {
	labels := c.proxyLabels()
	proxy := newTraefik(c.services, labels)
	for _, s := range c.services {
		routers := proxy.routers(labels[s.Name], cmp.Or(likelyWebPort(s), 80))
		if len(routers) > maxServices {
			c.addError("services."+s.Name, "has more than %d routers; remove some", maxServices)
			continue
		}
		c.addTraefikRouters(s, routers)
		if len(c.routes[s.Name]) > 0 { // Traefik serves it, whatever another proxy requires
			continue
		}
		if g := proxy.unusedGuard(labels[s.Name]); g.restricts && len(routers) == 0 && imageName(s) != "traefik" {
			g.source = "a middleware of Traefik"
			c.addGuard(s.Name, g)
		}
		if source := findOtherGuard(s, labels[s.Name]); source != "" {
			c.addGuard(s.Name, guard{source: source})
		}
	}
}

func (c *converter) addTraefikRouters(s types.ServiceConfig, routers []traefikRouter) {
	var served []schema.Route
	for _, r := range routers {
		// A label in deploy or a label_file only restricts, because Traefik may not read it.
		if r.isPlain && hasLabel(s, r.label+".rule") {
			c.addTraefikRoutes(s, r)
			served = append(served, r.routes...)
		}
	}
	for _, r := range routers {
		isServed := r.routes != nil && !slices.ContainsFunc(r.routes, func(route schema.Route) bool { return !slices.Contains(served, route) })
		switch {
		case r.guard.restricts && (!r.isConditional || len(served) == 0):
			c.addRouterGuards(cmp.Or(r.target, s.Name), r)
		case !r.isPlain && !isServed && strings.Contains(r.rule, "Host("):
			c.withhold(s.Name)
			c.addDecision("services."+s.Name+".labels", "%s gets no route, because it has middlewares or conditions other than Host and PathPrefix; "+
				"add the route in module.json", r.label)
		}
	}
}

func hasLabel(s types.ServiceConfig, label string) bool {
	for key := range s.Labels {
		if strings.EqualFold(key, label) {
			return true
		}
	}
	return false
}

// addTraefikRoutes skips an admin page, and a tool whose name is for a laptop. Such labels do not show who can reach that Traefik.
func (c *converter) addTraefikRoutes(s types.ServiceConfig, r traefikRouter) {
	for _, route := range r.routes {
		if c.isAdminPage(s) || (c.isTool(s) && c.publicHost(route.Host) == "") {
			c.withhold(s.Name)
			c.addDecision("services."+s.Name+".labels", "%s gets no route, because the service is an admin page or a developer's tool; "+
				"to publish it, add it to compose.routes in module.json", r.label)
			continue
		}
		c.addRoute(s.Name, route)
	}
}

func (c *converter) addRouterGuards(service string, r traefikRouter) {
	g := r.guard
	g.source = r.label
	if r.routes == nil {
		c.addGuard(service, g)
	}
	for _, route := range r.routes {
		route.Host = c.publicHost(route.Host)
		g.pages = route
		c.addGuard(service, g)
		c.addRoute(service, route) // withholdGuardedRoutes takes it away
	}
}

func (c *converter) addGuard(service string, g guard) {
	if withheld := c.withhold(service); len(withheld.guards) < maxServices {
		withheld.guards = append(withheld.guards, g)
	}
}

// withholdGuardedRoutes removes all routes of each guarded service, because any of them may lead to the guarded pages.
func (c *converter) withholdGuardedRoutes() {
	for service, withheld := range c.withheld {
		if c.isGuarded(service) {
			withheld.routes = c.routes[service]
			delete(c.routes, service)
		}
	}
}

// requireProtection refuses new routes for a guarded service, unless a stored protection covers the pages of each guard.
func (c *converter) requireProtection(service string, oldRoutes []schema.Route, stored []inspection.ProtectedPages) {
	var source string
	var commands []string
	for _, g := range c.withheld[service].guards {
		if slices.ContainsFunc(stored, func(p inspection.ProtectedPages) bool { return p.Module == c.Name && g.isCoveredBy(p) }) {
			continue
		}
		if len(oldRoutes) > 0 && !slices.ContainsFunc(oldRoutes, func(r schema.Route) bool { return r.Host == g.pages.Host }) {
			g.pages.Host = "" // mesh route protect refuses a host name that has been replaced
		}
		source = cmp.Or(source, g.source)
		commands = appendUnique(commands, g.protectCommand(c.Name))
	}
	if commands != nil {
		c.addError("services."+service, "a route would open the pages that %s restricts; first run: %s", source, strings.Join(commands, " && "))
	}
}

// reportGuards explains how to protect and route each guarded service that has no route. It reports whether there is one.
func (c *converter) reportGuards() (isWithheld bool) {
	for _, s := range c.services {
		if _, decided := c.routes[s.Name]; decided || !c.isGuarded(s.Name) {
			continue
		}
		guards := c.withheld[s.Name].guards
		var commands []string
		for _, g := range guards {
			commands = appendUnique(commands, g.protectCommand(c.Name))
		}
		isWithheld = true
		c.addDecision("services."+s.Name, "gets no route, because %s restricts access to it; once the module is deployed, run: %s; then %s",
			guards[0].source, strings.Join(commands, " && "), c.howToRoute(s))
	}
	return isWithheld
}

// routedGuards returns the guards of the services that compose.routes routes. Only the controller knows whether those are protected.
func (c *converter) routedGuards() (all []schema.ProxyGuard) {
	for _, s := range c.services {
		if len(c.routes[s.Name]) > 0 && c.isGuarded(s.Name) {
			all = append(all, c.withheld[s.Name].proxyGuards(c.serviceResourceID(s.Name), c.routes[s.Name])...)
		}
	}
	return all
}

// proxyGuards returns the guards for the manifest of a container with the given routes.
func (w *withheldRoutes) proxyGuards(container string, routes []schema.Route) (all []schema.ProxyGuard) {
	var labelledHosts []string
	for _, declared := range w.routes {
		if declared.Host != "" && slices.ContainsFunc(routes, func(r schema.Route) bool { return r.Host == declared.Host }) {
			labelledHosts = appendUnique(labelledHosts, declared.Host)
		}
	}
	for _, g := range w.guards {
		built := schema.ProxyGuard{Container: container, Source: g.source, Host: g.pages.Host, Path: g.pages.Prefix(), Flags: g.protectFlags()}
		if built.Host != "" {
			built.OpenHosts = slices.DeleteFunc(slices.Clone(labelledHosts), func(host string) bool { return host == built.Host })
		}
		all = append(all, built)
	}
	return all
}

func (c *converter) howToRoute(s types.ServiceConfig) string {
	if c.source == nil {
		return `add "routes" to its container in module.json`
	}
	port := cmp.Or(likelyWebPort(s), 80)
	if routes := c.withheld[s.Name].routes; len(routes) > 0 {
		port = routes[0].Port
	}
	return fmt.Sprintf("launch again with --port %d", port)
}
