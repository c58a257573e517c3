package composefile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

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
			c.withheld.addGuard(s.Name, g)
		}
		if source := findOtherGuard(s, labels[s.Name]); source != "" {
			c.withheld.addGuard(s.Name, guard{source: source})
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
			c.withheld.add(s.Name)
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
			c.withheld.add(s.Name)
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
		c.withheld.addGuard(service, g)
	}
	for _, route := range r.routes {
		route.Host = c.publicHost(route.Host)
		g.pages = route
		c.withheld.addGuard(service, g)
		c.addRoute(service, route) // takeGuardedRoutes removes it
	}
}
