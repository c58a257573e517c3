package composefile

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// collectDeclaredRoutes finds the routes that the project specifies for Traefik, Uncloud or Coolify.
func (c *converter) collectDeclaredRoutes() {
	c.routes = map[string][]schema.Route{}
	c.collectProxyRoutes()
	for i := range c.services {
		c.collectUncloudPorts(&c.services[i])
	}
	if c.source != nil {
		c.collectCoolifyRoutes()
	}
	c.withheld.takeGuardedRoutes(c.routes)
}

// publicHost returns a route's host name. A name for a laptop becomes the default name, which is empty.
func (c *converter) publicHost(host string) string {
	host = strings.ToLower(host)
	isPlaceholder := c.placeholders.pattern.MatchString(host) || (c.source != nil && strings.Contains(host, c.source.marker))
	if isLocal := strings.HasSuffix("."+host, ".localhost"); isLocal || isPlaceholder || schema.CheckHostName(host) != nil {
		return ""
	}
	return host
}

// addRoute adds a route, unless the service already has its host and path.
func (c *converter) addRoute(service string, route schema.Route) {
	if len(c.routes[service]) == maxServices {
		c.addError("services."+service, "has more than %d routes; remove some", maxServices)
		return
	}
	route.Host = c.publicHost(route.Host)
	for _, other := range c.routes[service] {
		if other.Host != route.Host || other.Prefix() != route.Prefix() {
			continue
		}
		if other.Port != route.Port {
			c.addWarning("services."+service, `port %d gets no route, because port %d has the same address; give it a route with its own "host" in module.json`,
				route.Port, other.Port)
		}
		return
	}
	c.routes[service] = append(c.routes[service], route)
}

var uncloudRoute = regexp.MustCompile(`^(?:([^:]*):)?(\d+)/https?$|^(\d+)$`)

// collectUncloudPorts reads x-ports, whose entries are [HOST:]PORT/https or [ADDRESS:]PORT:PORT[/udp]@host.
func (c *converter) collectUncloudPorts(s *types.ServiceConfig) {
	entries, _ := s.Extensions["x-ports"].([]any)
	for _, entry := range entries {
		text, onHost := strings.CutSuffix(fmt.Sprint(entry), "@host")
		if match := uncloudRoute.FindStringSubmatch(text); match != nil && !onHost {
			port, _ := strconv.Atoi(match[2] + match[3])
			c.addRoute(s.Name, schema.Route{Host: match[1], Port: port})
			continue
		}
		var ports []types.ServicePortConfig
		if onHost && !strings.Contains(text, "-") {
			ports, _ = types.ParsePortConfig(text)
		}
		if len(ports) != 1 {
			c.addError("services."+s.Name+".x-ports", "%q is neither [HOST:]PORT/https nor PORT:PORT/tcp@host", entry)
			continue
		}
		ports[0].Mode = "host"
		s.Ports = append(slices.Clip(s.Ports), ports[0])
	}
}

func (c *converter) canServe(s types.ServiceConfig) bool {
	return s.NetworkMode != "host" && s.NetworkMode != "none" && !c.isRunOnceService(s)
}

// mayGuessRoute reports whether a service can get a route that nobody has specified for it.
func (c *converter) mayGuessRoute(s types.ServiceConfig) bool {
	_, decided := c.routes[s.Name]
	return !decided && c.withheld[s.Name] == nil && c.canServe(s) && !c.isTool(s)
}

var frontEndName = regexp.MustCompile(`(?i)front|client|grafana|^(web|app|ui|www|site)$`)

// frontEndRank orders services by how much they look like the one that users visit. The lowest rank is the best.
func (c *converter) frontEndRank(s types.ServiceConfig) int {
	onPort80 := slices.ContainsFunc(s.Ports, isOnPort80)
	hasTemplatePort := c.source != nil && slices.ContainsFunc(c.routes[s.Name], func(r schema.Route) bool { return r.Port == c.source.webPort })
	isNeeded := slices.ContainsFunc(c.services, func(other types.ServiceConfig) bool { return other.DependsOn[s.Name].Condition != "" })
	signs := []bool{hasTemplatePort, onPort80 && isProxy(s), frontEndName.MatchString(s.Name), onPort80, s.Build != nil && !isNeeded, !isNeeded, true}
	return slices.Index(signs, true)
}

// bestFrontEnd returns the name of the best-ranked service for which isCandidate is true, or "".
func (c *converter) bestFrontEnd(isCandidate func(types.ServiceConfig) bool) string {
	candidates := slices.DeleteFunc(slices.Clone(c.services), func(s types.ServiceConfig) bool { return !isCandidate(s) })
	if len(candidates) == 0 {
		return ""
	}
	return slices.MinFunc(candidates, func(a, b types.ServiceConfig) int { return c.frontEndRank(a) - c.frontEndRank(b) }).Name
}

func (c *converter) choosePrimary() string {
	if len(c.routes[c.primary]) > 0 {
		return c.primary
	}
	return c.bestFrontEnd(func(s types.ServiceConfig) bool { return len(c.routes[s.Name]) > 0 })
}

// movePrimaryFirst reorders the containers, because the first with a route gets the module's own host name.
func (c *converter) movePrimaryFirst(service string) {
	resources := c.module.Resources
	if i := slices.IndexFunc(resources, func(r schema.Resource) bool { return service != "" && r.ID == c.serviceResourceID(service) }); i > 0 {
		c.module.Resources = slices.Concat(resources[i:i+1], resources[:i], resources[i+1:])
	}
}

func (c *containerConverter) importRoutes() {
	if c.replica == 0 { // the controller gives them to the other copies
		c.resource.Routes = c.routes[c.service.Name]
	}
}
