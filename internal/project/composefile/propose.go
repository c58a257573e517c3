package composefile

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// Hints holds what the user has specified about a project.
type Hints struct {
	GuessRoutes bool              // give the web ports routes, because the project has no module.json yet
	Port        int               // the web port, in a container or on the laptop; 0 to detect it
	Host        string            // of the primary route; empty for the default name
	Variables   map[string]string // uncommitted values, of which only tags, ports, paths, profiles and plain settings may be copied
	// Protected lists the stored protections. Port and Host route a guarded service only if these cover its guarded pages.
	Protected []inspection.ProtectedPages
}

// Propose is like [Expand], but first applies the hints to module.Compose. It changes no variable that has a value there.
func Propose(ctx context.Context, tree Tree, dir string, module *schema.Module, hints Hints) (*Expansion, error) {
	compose, written := module.Compose, *module.Compose
	compose.Variables = types.Mapping{}.Merge(written.Variables)
	copyVariable := func(name string) {
		if _, has := compose.Variables[name]; !has && hints.Variables[name] != "" && isClearlyPublic(name, hints.Variables[name], true) {
			compose.Variables[name] = hints.Variables[name]
		}
	}
	copyVariable("COMPOSE_PROFILES")
	for { // a value can reveal more variables, or mend a project that did not load without it
		compose.Routes, compose.Primary = map[string][]schema.Route{}, written.Primary
		maps.Copy(compose.Routes, written.Routes)
		expansion, err := expand(ctx, tree, dir, module, func(c *converter) { c.proposeRoutes(compose, hints) })
		known := len(compose.Variables)
		for _, v := range expansion.Variables {
			// In an existing module, another path would lead away from its data.
			isNewPath := v.Use == UsePath && hints.GuessRoutes && compose.Strict
			isNewSetting := v.Use == UseOther && hints.GuessRoutes && isClearlyPublic(v.Name, hints.Variables[v.Name], false)
			if v.Use == UseImage || v.Use == UsePort || isNewPath || isNewSetting {
				copyVariable(v.Name)
			}
		}
		if len(compose.Variables) > known {
			continue
		}
		if err != nil {
			return nil, withEmptyVariables(err, expansion.Variables)
		}
		return expansion, nil
	}
}

// withEmptyVariables adds the likely cause of an invalid value to an error.
func withEmptyVariables(err error, variables []Variable) error {
	for _, v := range variables {
		if v.Use == UseOther && !v.HasDefault && !v.Required {
			return fmt.Errorf("%w\n%s: a variable is empty; %s", err, showPaths(v.Where), howToFix(v.Name))
		}
	}
	return err
}

// proposeRoutes adds the guessed and hinted routes to c and compose. Declared routes stay in the Compose file.
func (c *converter) proposeRoutes(compose *schema.Compose, hints Hints) {
	var written []string
	var orphaned []schema.Route
	before := maps.Clone(c.routes)
	if hints.Port != 0 {
		orphaned = c.takeOrphanedRoutes(compose)
	}
	if hints.GuessRoutes {
		written = c.newRouteGuesser().guessRoutes()
		written = append(written, c.routePastProxies(hints.Port)...)
	}
	primary := c.choosePrimary()
	if hints.Port != 0 {
		service, port := c.findHintedPort(hints.Port)
		if service == "" {
			c.addError("services", "no service can serve HTTP on port %d; pass the port that the web service listens on", hints.Port)
			return
		}
		if hints.GuessRoutes && c.withheld.isGuarded(service) {
			c.refuseUnprotectedRoute(service)
			return
		}
		written = c.newRouteGuesser().dropGuessedFrontEnd(written, service)
		routes := slices.Clone(c.routes[service])
		if len(routes) == 0 && c.withheld.isGuarded(service) {
			routes = slices.Clone(c.withheld[service].routes)
		}
		if len(routes) == 0 {
			routes = orphaned
		}
		if len(routes) == 0 {
			routes = []schema.Route{{}}
		}
		routes[0].Port = port
		primary, c.routes[service], written = service, routes, append(written, service)
	}
	guarded := c.bestFrontEnd(func(s types.ServiceConfig) bool { return c.withheld.isGuarded(s.Name) })
	if hints.Host != "" && primary == "" && guarded != "" {
		c.refuseUnprotectedRoute(guarded)
	} else if hints.Host != "" && primary == "" {
		c.addError("services", "no service has a web port to serve %s; pass the port that the web service listens on", hints.Host)
	} else if hints.Host != "" {
		routes := slices.Clone(c.routes[primary])
		for i, route := range c.routes[primary] {
			if route.Host == c.routes[primary][0].Host {
				routes[i].Host = hints.Host
			}
		}
		c.routes[primary], written = routes, append(written, primary)
	}
	for _, service := range written {
		if c.withheld.isGuarded(service) && !reflect.DeepEqual(c.routes[service], before[service]) {
			c.requireProtection(service, before[service], hints.Protected)
		}
		compose.Routes[service] = c.routes[service]
	}
	isChosen := hints.GuessRoutes || primary != c.choosePrimary()
	if c.primary = primary; isChosen && len(c.routes) > 1 { // stored, so that the address does not move when the file changes
		compose.Primary = primary
	}
}

// refuseUnprotectedRoute refuses to route a guarded service before its module exists, because only a module can be protected.
func (c *converter) refuseUnprotectedRoute(service string) {
	c.addError("services."+service, "a route would open the pages that %s restricts; launch without --port and --host, which prints how to protect them",
		c.withheld[service].guards[0].source)
}

// findHintedPort returns the service that listens on a port or publishes it, and the port in its container. If there is
// none, it returns the likeliest service that may listen on it. A tool comes last, because it often has the application's port number.
func (c *converter) findHintedPort(hinted int) (service string, port int) {
	portOf := func(s types.ServiceConfig) (port int) {
		for _, p := range s.Ports {
			if int(p.Target) == hinted || (port == 0 && p.Published == strconv.Itoa(hinted)) {
				port = int(p.Target)
			}
		}
		return port
	}
	mayServe := func(s types.ServiceConfig) bool {
		return c.canServe(s) && !isDatabase(s) && (!isDatabasePort(s, cmp.Or(portOf(s), hinted)) || !mayBeDatabase(s.Name+"/"+s.Image))
	}
	names := func(s types.ServiceConfig) bool {
		routes := slices.Concat(c.routes[s.Name], cmp.Or(c.withheld[s.Name], &withheldRoutes{}).routes)
		isRouted := slices.ContainsFunc(routes, func(r schema.Route) bool { return r.Port == hinted })
		return portOf(s) != 0 || isRouted || likelyWebPort(s) == hinted
	}
	isMain := func(s types.ServiceConfig) bool { return cmp.Or(c.choosePrimary(), s.Name) == s.Name }
	isNamed := slices.ContainsFunc(c.services, names)
	isNamedByTool := slices.ContainsFunc(c.services, func(s types.ServiceConfig) bool { return names(s) && mayServe(s) && c.isTool(s) })
	for _, fits := range []func(types.ServiceConfig) bool{
		func(s types.ServiceConfig) bool { return !c.isTool(s) && names(s) },
		func(s types.ServiceConfig) bool {
			return !c.isTool(s) && isMain(s) && (!isNamed || (isNamedByTool && likelyWebPort(s) == 0))
		},
		func(s types.ServiceConfig) bool { return names(s) || (!isNamed && isMain(s)) },
	} {
		service = cmp.Or(service, c.bestFrontEnd(func(s types.ServiceConfig) bool { return mayServe(s) && fits(s) }))
	}
	return service, cmp.Or(portOf(c.Services[service]), hinted)
}
