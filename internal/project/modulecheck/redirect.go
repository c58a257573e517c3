package modulecheck

import (
	"path"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// maxRedirects is the number of redirects that browsers follow.
const maxRedirects = 20

// request is a URL without its scheme, which does not affect the choice of a route.
type request struct{ host, path string }

// checkRedirects follows each redirect through the module's routes, as a client would.
func (c *checker) checkRedirects(resources []schema.Resource) {
	routes := map[request]schema.Route{}
	for _, r := range resources {
		for _, route := range r.Routes {
			routes[request{route.Host, route.Prefix()}] = route
		}
	}
	for i, r := range resources {
		for j, route := range r.Routes {
			at, start := location{}.child("resources", i, "routes", j, "redirect"), request{route.Host, route.Prefix()}
			next, redirected := followRedirect(routes, start)
			for hops := 1; redirected && next != start && hops < maxRedirects; hops++ {
				next, redirected = followRedirect(routes, next)
			}
			switch {
			case redirected && next == start:
				c.addError(at, "requests for %.80q are redirected back to it; remove the route, as the ingress already redirects HTTP to HTTPS, "+
					"or redirect to another host", start.host+start.path)
			case redirected: // another module may have the route that ends the chain
				c.addWarning(at, "requests for %.80q are redirected without end, because their path is appended to the target; "+
					"add a route for the target", start.host+start.path)
			}
		}
	}
}

// followRedirect returns the request that follows from, and false if the routes do not redirect it.
func followRedirect(routes map[request]schema.Route, from request) (request, bool) {
	prefix := from.path
	for prefix != "/" && routes[request{from.host, prefix}].Host == "" {
		prefix = path.Dir(prefix)
	}
	route := routes[request{from.host, prefix}]
	scheme, target, isURL := strings.Cut(route.Redirect, "://")
	host, base, _ := strings.Cut(target, "/")
	if !hasReference(host) {
		host = strings.ToLower(host)
	}
	if route.StripPath {
		from.path = strings.TrimPrefix(from.path, prefix)
	}
	defaultPort := map[string]string{"http": ":80", "https": ":443"}[scheme]
	return request{strings.TrimSuffix(host, defaultPort), path.Join("/", base, from.path)}, isURL
}
