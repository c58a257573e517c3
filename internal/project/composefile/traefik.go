package composefile

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

var (
	traefikRouterLabel     = regexp.MustCompile(`^traefik\.http\.routers\.([^.]+)\.`)
	traefikMiddlewareLabel = regexp.MustCompile(`^traefik\.http\.middlewares\.([^.]+)\.([^.]+)\.?(.*)$`)
	traefikPortLabel       = regexp.MustCompile(`^traefik\.http\.services\.([^.]+)\.loadbalancer\.server\.port$`)
	traefikEntryPointFlag  = regexp.MustCompile(`(?i)--entrypoints\.([^.\s]+)\.http\.middlewares[= ](\S+)`)
	traefikMatcher         = regexp.MustCompile(`^\s*(Host|PathPrefix)\(([^()]*)\)\s*$`)
	traefikClientIP        = regexp.MustCompile(`&&\s*ClientIP\(([^()]*)\)`)

	// These show that a router does not serve every visitor.
	restrictingRule   = regexp.MustCompile(`!|\b(ClientIP|Header|Method|Query)`)
	privateEntryPoint = regexp.MustCompile(`(?i)internal|private|intranet|vpn|tailscale|admin|local|(^|[^a-z])lan([^a-z]|$)`)
	clientCertificate = regexp.MustCompile(`(?i)mtls|client`)

	// openMiddlewareName matches the usual names of middlewares that restrict nothing, for those that another file defines.
	openMiddlewareName = regexp.MustCompile(`^((https?[-_]?)?redirect([-_]?to)?([-_]?https)?|https[-_]?only|gzip|compress(ion)?|(secure|security)[-_]?headers)$`)
	// openMiddlewareKinds lists the kinds that refuse no visitor. Any other, such as a plugin, may.
	openMiddlewareKinds = strings.Fields(`buffering circuitbreaker compress contenttype errors grpcweb headers inflightreq ratelimit redirectregex
		redirectscheme retry stripprefix stripprefixregex`)
)

// traefik holds what the labels and commands of all services define for Traefik. Names are in lower case.
type traefik struct {
	middlewares map[string]traefikMiddleware
	entryPoints map[string]string // the middlewares of each
	owners      map[string]string // the Compose service of each of Traefik's services
}

type traefikMiddleware struct {
	kind    string
	options map[string]string
}

// newTraefik takes the labels of each service, with their keys in lower case.
func newTraefik(services []types.ServiceConfig, labels map[string]types.Mapping) traefik {
	t := traefik{middlewares: map[string]traefikMiddleware{}, entryPoints: map[string]string{}, owners: map[string]string{}}
	for _, s := range services {
		for _, match := range traefikEntryPointFlag.FindAllStringSubmatch(strings.Join(s.Command, " "), -1) {
			t.entryPoints[strings.ToLower(match[1])] = match[2]
		}
		for label, value := range sortedByKey(labels[s.Name]) {
			if match := traefikPortLabel.FindStringSubmatch(label); match != nil {
				t.owners[match[1]] = s.Name
			}
			if match := traefikMiddlewareLabel.FindStringSubmatch(label); match != nil {
				if t.middlewares[match[1]].options == nil {
					t.middlewares[match[1]] = traefikMiddleware{kind: match[2], options: map[string]string{}}
				}
				t.middlewares[match[1]].options[match[3]] = value
			}
		}
	}
	return t
}

// traefikRouter is one router in a service's labels.
type traefikRouter struct {
	label  string         // the prefix of its labels
	rule   string         // as written
	target string         // the Compose service that it leads to; empty for the one with the labels
	routes []schema.Route // nil if routes cannot express the rule
	// isPlain means that the routes do all that the router does.
	isPlain bool
	guard   guard
	// isConditional means that only the rule or entry point restricts access, so another router can serve the same pages openly.
	isConditional bool
}

// routers returns the routers in a service's labels. fallbackPort applies if the labels name no port.
func (t traefik) routers(labels types.Mapping, fallbackPort int) (routers []traefikRouter) {
	if labels["traefik.enable"] == "false" {
		return nil
	}
	var names []string
	var anyPort string
	for label, value := range sortedByKey(labels) {
		if match := traefikRouterLabel.FindStringSubmatch(label); match != nil && len(names) <= maxServices {
			names = appendUnique(names, match[1])
		}
		if traefikPortLabel.MatchString(label) {
			anyPort = cmp.Or(anyPort, value)
		}
	}
	for _, name := range names {
		prefix := "traefik.http.routers." + name
		service, provider, _ := strings.Cut(strings.ToLower(labels[prefix+".service"]), "@")
		if provider == "internal" && service != "noop" { // Traefik's own pages
			continue
		}
		port, _ := strconv.Atoi(cmp.Or(labels["traefik.http.services."+service+".loadbalancer.server.port"], anyPort))
		router := t.parseRouter(prefix, labels)
		router.target = t.owners[service]
		router.isPlain = router.isPlain && provider == ""
		for i := range router.routes {
			router.routes[i].Port = cmp.Or(port, fallbackPort)
		}
		routers = append(routers, router)
	}
	return routers
}

func (t traefik) parseRouter(prefix string, labels types.Mapping) traefikRouter {
	r := traefikRouter{label: prefix, rule: labels[prefix+".rule"]}
	r.routes = parseTraefikRule(traefikClientIP.ReplaceAllString(r.rule, ""))
	entryPoints := splitList(strings.ToLower(labels[prefix+".entrypoints"]))
	seen := map[string]bool{}
	own, hasMiddlewares := labels[prefix+".middlewares"]
	if hasMiddlewares {
		t.addGuards(&r.guard, own, seen)
		r.guard.restricts = r.guard.restricts || own == "" // a variable whose value the mesh lacks
	}
	for name, middlewares := range sortedByKey(t.entryPoints) {
		if len(entryPoints) == 0 || slices.Contains(entryPoints, name) {
			t.addGuards(&r.guard, middlewares, seen)
		}
	}
	if match := traefikClientIP.FindStringSubmatch(r.rule); match != nil {
		r.guard.from = splitList(match[1])
	}
	isPrivate := len(entryPoints) > 0 && !slices.ContainsFunc(entryPoints, func(name string) bool { return !privateEntryPoint.MatchString(name) })
	hasCondition := isPrivate || restrictingRule.MatchString(r.rule)
	r.guard.restricts = r.guard.restricts || clientCertificate.MatchString(labels[prefix+".tls.options"])
	r.isConditional = hasCondition && !r.guard.restricts
	r.guard.restricts = r.guard.restricts || hasCondition
	r.isPlain = r.routes != nil && !hasMiddlewares && !r.guard.restricts
	return r
}

// addGuards adds to g what a list of middlewares requires of a visitor. It skips those in seen, so a chain cannot loop.
func (t traefik) addGuards(g *guard, list string, seen map[string]bool) {
	for _, reference := range splitList(strings.ToLower(list)) {
		if seen[reference] {
			continue
		}
		seen[reference] = true
		name, _, _ := strings.Cut(reference, "@")
		middleware, isDefined := t.middlewares[strings.TrimSuffix(reference, "@docker")]
		switch {
		case middleware.kind == "chain":
			t.addGuards(g, middleware.options["middlewares"], seen)
		case slices.Contains(openMiddlewareKinds, middleware.kind), !isDefined && openMiddlewareName.MatchString(name):
		default:
			g.add(middleware)
		}
	}
}

// unusedGuard returns what the middlewares in the labels of a service without routers require. Coolify applies them to its addresses.
func (t traefik) unusedGuard(labels types.Mapping) (g guard) {
	seen := map[string]bool{}
	for label := range sortedByKey(labels) {
		if match := traefikMiddlewareLabel.FindStringSubmatch(label); match != nil {
			t.addGuards(&g, match[1], seen)
		}
	}
	t.addGuards(&g, labels["coolify.traefik.middlewares"], seen)
	return g
}

// parseTraefikRule converts alternatives that each have a Host, and perhaps one PathPrefix. It returns nil for any other rule.
func parseTraefikRule(rule string) (routes []schema.Route) {
	for alternative := range strings.SplitSeq(rule, "||") {
		arguments := map[string][]string{}
		for condition := range strings.SplitSeq(alternative, "&&") {
			match := traefikMatcher.FindStringSubmatch(condition)
			if match == nil || arguments[match[1]] != nil {
				return nil
			}
			arguments[match[1]] = mapStrings(strings.Split(match[2], ","), trimArgument)
		}
		if len(arguments["Host"]) == 0 || len(arguments["PathPrefix"]) > 1 {
			return nil
		}
		for _, host := range arguments["Host"] {
			routes = append(routes, schema.Route{Host: host, Path: cmp.Or(arguments["PathPrefix"]...)})
		}
	}
	return routes
}

func trimArgument(text string) string { return strings.Trim(text, "`\" ") }

// splitList returns the entries of a list with commas, without their quotes.
func splitList(list string) []string {
	return slices.DeleteFunc(mapStrings(strings.Split(list, ","), trimArgument), func(entry string) bool { return entry == "" })
}
