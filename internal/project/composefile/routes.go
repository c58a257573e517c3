package composefile

import (
	"cmp"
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
	for i, s := range c.services {
		c.collectTraefikRoutes(s)
		c.collectUncloudPorts(&c.services[i])
	}
	if c.source != nil {
		c.collectCoolifyRoutes()
	}
}

// addRoute adds a route, unless the service already has its host and path. A name for a laptop becomes the default name.
func (c *converter) addRoute(service string, route schema.Route) {
	if len(c.routes[service]) == maxServices {
		c.addError("services."+service, "has more than %d routes; remove some", maxServices)
		return
	}
	route.Host = strings.ToLower(route.Host)
	isPlaceholder := c.placeholders.pattern.MatchString(route.Host) || (c.source != nil && strings.Contains(route.Host, c.source.marker))
	if isLocal := strings.HasSuffix("."+route.Host, ".localhost"); isLocal || isPlaceholder || schema.CheckHostName(route.Host) != nil {
		route.Host = ""
	}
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

var (
	traefikRule    = regexp.MustCompile(`^(traefik\.http\.routers\.[^.]+)\.rule$`)
	traefikPort    = regexp.MustCompile(`^traefik\.http\.services\.[^.]+\.loadbalancer\.server\.port$`)
	traefikMatcher = regexp.MustCompile(`^\s*(Host|PathPrefix)\(([^()]*)\)\s*$`)
)

func (c *converter) collectTraefikRoutes(s types.ServiceConfig) {
	var anyPort string
	for label, value := range sortedByKey(s.Labels) {
		if traefikPort.MatchString(label) {
			anyPort = cmp.Or(anyPort, value)
		}
	}
	fallback := cmp.Or(likelyWebPort(s), 80)
	for label, rule := range sortedByKey(s.Labels) {
		match := traefikRule.FindStringSubmatch(label)
		if match == nil || !strings.Contains(rule, "Host(") || s.Labels["traefik.enable"] == "false" || strings.Contains(s.Labels[match[1]+".service"], "@") {
			continue
		}
		routes, understood := parseTraefikRule(rule)
		if !understood || s.Labels[match[1]+".middlewares"] != "" { // they may restrict access
			c.addDecision("services."+s.Name+".labels", "%s gets no route, because it has middlewares or conditions other than Host and PathPrefix; "+
				"add the route in module.json", match[1])
			continue
		}
		port := s.Labels["traefik.http.services."+s.Labels[match[1]+".service"]+".loadbalancer.server.port"]
		number, _ := strconv.Atoi(cmp.Or(port, anyPort))
		for _, route := range routes {
			route.Port = cmp.Or(number, fallback)
			c.addRoute(s.Name, route)
		}
	}
}

// parseTraefikRule converts alternatives that each have a Host, and perhaps one PathPrefix.
func parseTraefikRule(rule string) (routes []schema.Route, understood bool) {
	for alternative := range strings.SplitSeq(rule, "||") {
		arguments := map[string][]string{}
		for condition := range strings.SplitSeq(alternative, "&&") {
			match := traefikMatcher.FindStringSubmatch(condition)
			if match == nil || arguments[match[1]] != nil {
				return nil, false
			}
			arguments[match[1]] = mapStrings(strings.Split(match[2], ","), func(text string) string { return strings.Trim(text, "`\" ") })
		}
		if len(arguments["Host"]) == 0 || len(arguments["PathPrefix"]) > 1 {
			return nil, false
		}
		for _, host := range arguments["Host"] {
			routes = append(routes, schema.Route{Host: host, Path: cmp.Or(arguments["PathPrefix"]...)})
		}
	}
	return routes, true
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

// guessRoutes gives a route to the first web port of each service without one, and returns those services. Weaker signs
// count only if the project would otherwise have no route.
func (c *converter) guessRoutes() (guessed []string) {
	for round, isCandidate := range []func(types.ServiceConfig, types.ServicePortConfig) bool{
		func(s types.ServiceConfig, p types.ServicePortConfig) bool { return isWebPort(s, p) && !isLoopback(p) },
		isWebPort, // published for a proxy on the same machine
		func(s types.ServiceConfig, p types.ServicePortConfig) bool {
			return len(s.Ports) == 1 && !isNotHTTP(s, int(p.Target))
		},
		c.isOnlyPortOfApplication,
	} {
		if round > 0 && c.choosePrimary() != "" {
			break
		}
		for _, s := range c.services {
			ports := slices.DeleteFunc(slices.Clone(s.Ports), func(p types.ServicePortConfig) bool { return p.Mode == "host" || !isCandidate(s, p) })
			if _, decided := c.routes[s.Name]; decided || len(ports) == 0 || !c.canServe(s) {
				continue
			}
			chosen := ports[max(0, slices.IndexFunc(ports, func(p types.ServicePortConfig) bool { return p.Published == "80" }))]
			c.routes[s.Name], guessed = []schema.Route{{Port: int(chosen.Target)}}, append(guessed, s.Name)
			if !isWebPort(s, chosen) {
				c.addDecision("services."+s.Name+".ports", `port %d is taken to speak HTTP; if it does not, give it "mode: host" and remove its route`, chosen.Target)
			}
		}
	}
	return guessed
}

// isOnlyPortOfApplication reports whether the project publishes nothing else, and only the port's number suggests another
// protocol. The author of a built service may have chosen any number.
func (c *converter) isOnlyPortOfApplication(s types.ServiceConfig, p types.ServicePortConfig) bool {
	hasRival := slices.ContainsFunc(c.services, func(other types.ServiceConfig) bool {
		return other.Name != s.Name && (len(other.Ports) > 0 || other.DependsOn[s.Name].Condition != "")
	})
	isPublic := len(s.Ports) == 1 && p.Protocol == "tcp" && !isLoopback(p)
	isAmbiguous := slices.Contains(databasePorts, int(p.Target)) || (s.Build != nil && slices.Contains(otherPorts, int(p.Target)))
	return isPublic && !hasRival && isAmbiguous && !mayBeDatabase(s.Image) && !mayBeDatabase(s.Name)
}

var frontEndName = regexp.MustCompile(`(?i)front|client|grafana|^(web|app|ui|www|site)$`)

// frontEndRank orders services by how much they look like the one that users visit. The lowest rank is the best.
func (c *converter) frontEndRank(s types.ServiceConfig) int {
	onPort80 := slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return p.Published == "80" })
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
