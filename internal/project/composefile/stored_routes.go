package composefile

import (
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// applyStoredRoutes applies the routes of module.json. Those of a renamed service follow it, because a launch wrote them,
// and the user may never have seen that file.
func (c *converter) applyStoredRoutes(compose *schema.Compose) {
	maps.Copy(c.routes, compose.Routes)
	c.primary = compose.Primary
	for name, routes := range sortedByKey(compose.Routes) {
		if c.hasService(name) {
			continue
		}
		if successor := c.findSuccessor(routes); successor != "" {
			c.addWarning("services."+successor, "gets the routes of %s, which compose.routes in module.json names and which no longer exists", name)
			c.routes[successor] = routes
			if delete(c.routes, name); c.primary == name {
				c.primary = successor
			}
		}
	}
}

func (c *converter) hasService(name string) bool {
	_, enabled := c.Services[name]
	_, disabled := c.DisabledServices[name]
	return enabled || disabled
}

// findSuccessor returns the only service without routes that publishes the ports of some routes, or "". A tool or a port that is not
// published for everyone does not count, so deleting the web service never exposes a private one.
func (c *converter) findSuccessor(routes []schema.Route) string {
	candidates := slices.DeleteFunc(slices.Clone(c.services), func(s types.ServiceConfig) bool {
		lacksPort := func(r schema.Route) bool {
			return r.Port != 0 && !slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool {
				return int(p.Target) == r.Port && p.Mode != "host" && !isLoopback(p)
			})
		}
		return !c.mayGuessRoute(s) || slices.ContainsFunc(routes, lacksPort)
	})
	if len(candidates) != 1 || len(routes) == 0 {
		return ""
	}
	return candidates[0].Name
}

// takeOrphanedRoutes removes the routes of services that no longer exist, and returns those of the primary or first one.
func (c *converter) takeOrphanedRoutes(compose *schema.Compose) (orphaned []schema.Route) {
	for name, routes := range sortedByKey(maps.Clone(compose.Routes)) {
		if c.hasService(name) || len(routes) == 0 {
			continue
		}
		if orphaned == nil || name == compose.Primary {
			orphaned = slices.Clone(routes)
		}
		delete(c.routes, name)
		delete(compose.Routes, name)
	}
	if !c.hasService(compose.Primary) {
		c.primary, compose.Primary = "", ""
	}
	return orphaned
}

func (c *converter) checkRoutedServicesExist(compose *schema.Compose) {
	const problem = "%s in module.json names the service %q, which does not exist; correct that entry, or repeat mesh launch with --port PORT"
	for name := range sortedByKey(c.routes) {
		if !c.hasService(name) {
			c.addError("services", problem, "compose.routes", name)
		}
	}
	if name := compose.Primary; name != "" && !c.hasService(name) && compose.Routes[name] == nil {
		c.addError("services", problem, "compose.primary", name)
	}
}
