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

// withheldServices holds the services that lack a route which the project specifies, by name.
type withheldServices map[string]*withheldRoutes

func (w withheldServices) add(service string) *withheldRoutes {
	if w[service] == nil {
		w[service] = &withheldRoutes{}
	}
	return w[service]
}

func (w withheldServices) isGuarded(service string) bool {
	return w[service] != nil && len(w[service].guards) > 0
}

func (w withheldServices) addGuard(service string, g guard) {
	if withheld := w.add(service); len(withheld.guards) < maxServices {
		withheld.guards = append(withheld.guards, g)
	}
}

// takeGuardedRoutes removes all routes of each guarded service, because any of them may lead to the guarded pages.
func (w withheldServices) takeGuardedRoutes(routes map[string][]schema.Route) {
	for service, withheld := range w {
		if w.isGuarded(service) {
			withheld.routes = routes[service]
			delete(routes, service)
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
		if _, decided := c.routes[s.Name]; decided || !c.withheld.isGuarded(s.Name) {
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
		if len(c.routes[s.Name]) > 0 && c.withheld.isGuarded(s.Name) {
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
