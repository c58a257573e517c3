package ingress

import (
	"fmt"
	"net"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// route is a host name and path prefix, with the places that serve it.
type route struct {
	control.Route
	prefix string // without a trailing slash, so empty for the root
	module string
	ids    access.IDs // replaces PasswordID
	screen *screen    // nil for most routes
	nodes  []string
	listed *control.Route // as in the table, which has a deploy's routes before its container does; nil if it lacks this one
	local  []replica      // newest first; they belong to two containers while a route moves
	copies int            // how many of the first share the requests

	lastCopy atomic.Int32                  // index of the copy that got the previous request
	stopped  bool                          // see [control.MeshRoute.Stopped]
	success  atomic.Pointer[successSeries] // set on first use
}

// replica is a port of a local backend.
type replica struct {
	*backend
	dialect
	address string
	needs   *requirement
	account *account
	*endpoint
}

// dialect is the form in which a replica expects requests. Replicas of one route can differ during a release.
type dialect struct {
	h2c, stripPath bool
	timeout        time.Duration // for the response's headers; 0 for the default
}

func dialectOf(r control.Route) dialect {
	return dialect{h2c: r.Protocol == "h2c", stripPath: r.StripPath, timeout: time.Duration(r.ResponseTimeout) * time.Second}
}

// routes maps each host name to its routes, longest prefix first.
type routes map[string][]*route

func buildRoutes(mesh []control.MeshRoute, backends []*backend, known conditions) routes {
	all := make(routes, len(mesh))
	reserved := map[string]bool{} // the control plane's host names, which a removed module's container may still claim
	for i, spec := range mesh {
		r := all.put(spec.Route, spec.Module)
		r.nodes, r.stopped = append(r.nodes, spec.Nodes...), spec.Stopped
		r.listed = &mesh[i].Route
		if slices.ContainsFunc(spec.Nodes, control.IsController) {
			reserved[spec.Host] = true
		}
	}
	for _, b := range backends {
		module, _, _ := strings.Cut(b.ID, "/")
		if all.listsProtection(b.Routes) {
			b.wasListed.Store(true)
		}
		for _, spec := range b.Routes {
			if reserved[spec.Host] {
				continue
			}
			if r := all.put(spec, module); spec.Redirect == "" {
				address := net.JoinHostPort(b.Address, strconv.Itoa(spec.Port))
				needs := newRequirement(module, spec, b.Routes)
				account := b.accounts[routeKey{r.Host, r.prefix}]
				r.local = slices.Insert(r.local, 0, replica{b, dialectOf(spec), address, needs, account, b.endpoints[keyOf(spec)]})
			}
		}
	}
	for _, list := range all {
		slices.SortFunc(list, func(a, b *route) int { return len(b.prefix) - len(a.prefix) })
		for _, r := range list {
			r.groupCopies()
		}
	}
	all.addScreens(known)
	return all
}

// listsProtection reports whether the table has a container's routes, with the same passwords and conditions.
func (all routes) listsProtection(specs []control.Route) bool {
	return !slices.ContainsFunc(specs, func(spec control.Route) bool {
		r := all.exact(spec.Host, prefixOf(spec))
		return r == nil || r.listed == nil || r.listed.PasswordID != spec.PasswordID
	})
}

func prefixOf(r control.Route) string { return strings.TrimSuffix(path.Clean("/"+r.Path), "/") }

// put adds a route, or updates the one with the same host and prefix. It has a password or condition while any version has one.
func (all routes) put(spec control.Route, module string) *route {
	prefix := prefixOf(spec)
	r := all.exact(spec.Host, prefix)
	if r == nil {
		r = &route{prefix: prefix}
		all[spec.Host] = append(all[spec.Host], r)
	}
	r.ids = access.ParseIDs(spec.PasswordID).Or(r.ids)
	r.Route, r.module = spec, module
	return r
}

func (all routes) exact(host, prefix string) *route {
	for _, r := range all[host] {
		if r.prefix == prefix {
			return r
		}
	}
	return nil
}

// match returns the route with the longest prefix of whole path segments, or nil.
func (all routes) match(host, path string) *route {
	for _, r := range all[host] {
		if rest, ok := strings.CutPrefix(path, r.prefix); ok && (rest == "" || rest[0] == '/') {
			return r
		}
	}
	return nil
}

// ambiguous reports whether a backend that resolves ".." could see a path outside the prefix that was matched.
func (all routes) ambiguous(host, path string) bool {
	return climbs(path) && slices.ContainsFunc(all[host], func(r *route) bool { return r.prefix != "" })
}

func climbs(path string) bool {
	return strings.Contains(path, "/../") || strings.HasSuffix(path, "/..")
}

// hostName returns the name in a Host header, in the form that routes use. It returns "" if the port is not a
// number, because an application could take shop.example:1,other.example for the second name.
func hostName(header string) string {
	name, port, _ := strings.Cut(header, ":")
	if port != "" && !isPort(port) {
		return ""
	}
	return strings.ToLower(strings.TrimSuffix(name, "."))
}

func isPort(text string) bool {
	return text != "" && len(text) <= len("65535") && strings.Trim(text, "0123456789") == ""
}

// stripPrefix removes a matched prefix from u, and keeps the client's escaping of the rest.
func stripPrefix(u *url.URL, prefix string) {
	escaped := u.EscapedPath()
	for range len(prefix) {
		if escaped[0] == '%' {
			escaped = escaped[2:]
		}
		escaped = escaped[1:]
	}
	if strings.HasPrefix(escaped, "%") { // the slash after the prefix was escaped
		escaped = "/" + escaped[len("%2F"):]
	}
	u.Path, u.RawPath = u.Path[len(prefix):], escaped
}

// completeEscaping escapes the bytes that clients send raw although a URL may not contain them. Given one of those,
// [url.URL.EscapedPath] would escape the decoded path instead, and so turn %2F into a separator.
func completeEscaping(rawPath string) string {
	var escaped []byte
	copied := 0
	for i := range len(rawPath) {
		if c := rawPath[i]; c <= ' ' || c > '~' || strings.IndexByte("\"#<>\\^`{|}", c) >= 0 {
			escaped = fmt.Appendf(append(escaped, rawPath[copied:i]...), "%%%02X", c)
			copied = i + 1
		}
	}
	if escaped == nil {
		return rawPath
	}
	return string(escaped) + rawPath[copied:]
}
