package schema

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/net/idna"
)

// ProtocolH2C is the [Route.Protocol] of a container that speaks HTTP/2 without TLS, as gRPC servers do.
const ProtocolH2C = "h2c"

// Route tells the ingress to forward requests for Host and Path to a container's Port, or to redirect them.
type Route struct {
	Host      string `json:"host,omitempty"` // empty in a module for its default name
	Port      int    `json:"port,omitempty"`
	Path      string `json:"path,omitempty"` // prefix of whole path segments; default "/"
	StripPath bool   `json:"strip-path,omitempty"`
	Protocol  string `json:"protocol,omitempty"` // "http" (default) or [ProtocolH2C]
	Redirect  string `json:"redirect,omitempty"` // URL to which the request's path and query are appended
	// PasswordID names the password and conditions that the ingress requires, joined by "+". The controller sets it.
	PasswordID string `json:"password-id,omitempty"`
	// ResponseTimeout is how many seconds the container may take to start a response. 0 selects the ingress's default.
	ResponseTimeout int `json:"response-timeout,omitempty"`
}

// Prefix returns the route's path in canonical form: "/", or a path without a trailing slash.
func (r Route) Prefix() string { return path.Clean("/" + r.Path) }

// Check validates the route's host, path and redirect after ${…} references have been expanded.
func (r Route) Check() error {
	return errors.Join(CheckHostName(r.Host), checkRoutePath(r.Path), checkRedirect(r.Redirect))
}

// ASCIIHostName converts an international host name to punycode, the form in DNS, requests and certificates. It returns any other
// text unchanged.
func ASCIIHostName(name string) string {
	if !strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		return name
	}
	converted, err := idna.Lookup.ToASCII(name)
	if err != nil {
		return name
	}
	return converted
}

// convertHostNames applies [ASCIIHostName] to a module's routes.
func (m *Module) convertHostNames() {
	convert := func(routes []Route) {
		for i := range routes {
			routes[i].Host = ASCIIHostName(routes[i].Host)
		}
	}
	for _, r := range m.Resources {
		convert(r.Routes)
	}
	if m.Compose != nil {
		for _, routes := range m.Compose.Routes {
			convert(routes)
		}
	}
}

// convertHostNames applies [ASCIIHostName] to a mesh's domains.
func (m *Mesh) convertHostNames() {
	m.DefaultDomain = ASCIIHostName(m.DefaultDomain)
	for i := range m.Domains {
		m.Domains[i].Host = ASCIIHostName(m.Domains[i].Host)
	}
	for i := range m.SharedHosts {
		m.SharedHosts[i].Host = ASCIIHostName(m.SharedHosts[i].Host)
	}
}

// CheckHostName returns an error unless name can be the host of a route.
func CheckHostName(name string) error {
	if _, err := netip.ParseAddr(name); err == nil {
		return fmt.Errorf("%s is an IP address; a route needs a host name such as shop.example.org", quote(name))
	}
	if converted := ASCIIHostName(name); converted != name {
		return fmt.Errorf("%s is an international host name; write it in punycode, as %.253s", quote(name), converted)
	}
	if len(name) > 253 || slices.ContainsFunc(strings.Split(name, "."), invalidDNSLabel) {
		return fmt.Errorf("%s is not a valid host name: use lower-case ASCII letters, digits, dashes and dots, "+
			"without a scheme, port or wildcard, as in shop.example.org", quote(name))
	}
	return nil
}

func invalidDNSLabel(label string) bool {
	return label == "" || len(label) > 63 || strings.Trim(label, "-") != label ||
		strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-") != ""
}

func checkRoutePath(prefix string) error {
	clean := path.Clean("/" + prefix)
	if (prefix != "" && prefix != clean && prefix != clean+"/") ||
		strings.ContainsAny(prefix, " ?#*%") || strings.ContainsFunc(prefix, unicode.IsControl) {
		return fmt.Errorf("%s is not a valid path prefix: use a plain path such as /api, without wildcards or a query", quote(prefix))
	}
	return nil
}

func checkRedirect(target string) error {
	if target == "" {
		return nil
	}
	u, err := url.Parse(target)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" || strings.ContainsAny(target, "?#") {
		return fmt.Errorf("%s is not a valid redirect: use a URL such as https://example.org, without a query", quote(target))
	}
	return nil
}

// checkRoutes validates each route, and rejects two routes for the same host and path.
func (mc moduleChecker) checkRoutes() {
	owners := make(map[string]string)
	for i, r := range mc.resources {
		if len(r.Routes) > 0 && r.RunOnce {
			mc.addError(mc.at.child("resources", i, "routes"), `a "run-once" container cannot serve routes; remove one of the two fields`)
		}
		for j, route := range r.Routes {
			at := mc.at.child("resources", i, "routes", j)
			mc.checkRoute(at, route)
			key := cmp.Or(route.Host, "the default host name of "+r.ID+" at ") + route.Prefix()
			if owner, duplicate := owners[key]; duplicate {
				mc.addError(at, `%s is already routed to %s; use another "host" or "path"`, truncate(key), quote(owner))
			}
			owners[key] = r.ID
		}
	}
}

func (c *checker) checkRoute(at jsonPath, route Route) {
	if (route.Port == 0) == (route.Redirect == "") {
		c.addError(at, `a route needs exactly one of "port" (in the container) and "redirect"`)
	}
	if route.ResponseTimeout != 0 && route.Redirect != "" {
		c.addError(at.child("response-timeout"), "a redirect waits for no application; remove this field")
	}
	if route.PasswordID != "" {
		c.addError(at.child("password-id"), "the controller sets this field; remove it, and run mesh route protect")
	}
	checkField := func(field, value string, check func(string) error) {
		// The controller checks a value with references after it has expanded them.
		if err := check(value); err != nil && value != "" && !strings.Contains(value, "${") {
			c.addError(at.child(field), "%s", err)
		}
	}
	checkField("host", route.Host, CheckHostName)
	checkField("path", route.Path, checkRoutePath)
	checkField("redirect", route.Redirect, checkRedirect)
}
