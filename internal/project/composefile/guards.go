package composefile

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// guard is what the project's own proxy requires of a visitor. Mesh does not enforce it, so it withholds the service's routes.
type guard struct {
	restricts bool
	source    string       // the label or key that specifies it
	pages     schema.Route // its host and path; empty for all

	// The requirements, as far as they are known.
	password bool
	from     []string
	auth     string // the URL of a forward authentication
	headers  []string
}

func (g *guard) add(middleware traefikMiddleware) {
	g.restricts = true
	switch middleware.kind {
	case "ipallowlist", "ipwhitelist":
		g.from = splitList(middleware.options["sourcerange"])
	case "forwardauth":
		g.auth = middleware.options["address"]
		g.headers = splitList(middleware.options["authresponseheaders"])
	case "basicauth", "digestauth":
		g.password = true
	}
}

// isCoveredBy reports whether a protection applies to all of the guarded pages.
func (g guard) isCoveredBy(p inspection.ProtectedPages) bool {
	coversHost := p.Host == "" || p.Host == g.pages.Host
	return coversHost && strings.HasPrefix(g.pages.Prefix()+"/", strings.TrimSuffix(p.Path, "/")+"/")
}

// protectCommand returns the command that gives a module the same protection, or a password if the requirements are unknown.
func (g guard) protectCommand(module string) string {
	command := "mesh route protect " + module
	if g.pages.Host != "" {
		command += " --host " + shellQuote(g.pages.Host)
	}
	return strings.TrimSpace(command + " " + g.protectFlags())
}

// protectFlags returns the flags of that command, other than --host.
func (g guard) protectFlags() string {
	var words []string
	addFlag := func(flag, value string) {
		if value != "" {
			words = append(words, flag, shellQuote(value))
		}
	}
	addFlag("--path", strings.TrimSuffix(g.pages.Prefix(), "/"))
	addFlag("--from", strings.Join(g.from, ","))
	if address, err := url.Parse(g.auth); err == nil && address.Hostname() != "" {
		signIn, _, _ := strings.Cut(address.Hostname(), ".")
		addFlag("--auth", signIn+strings.TrimSuffix(address.RequestURI(), "/"))
		for _, header := range g.headers {
			addFlag("--auth-header", header)
		}
	}
	if g.password {
		addFlag("--user", "team")
	}
	return strings.Join(words, " ")
}

var (
	// caddyGuard matches the directives and matchers of a Caddyfile that can refuse a visitor.
	caddyGuard = regexp.MustCompile(`(^|[\s._])(basic_?auth|forward_auth|authorize|client_auth|remote_ip|client_ip|abort|respond|error|import)([\s._]|$)`)
	caddyLabel = regexp.MustCompile(`^caddy(_\d+)?\.`)
	// guardLabel matches the labels of SWAG, Tinyauth, Pangolin, DockFlare and the proxies for Tailscale that restrict access.
	guardLabel = regexp.MustCompile(`^(swag_auth$|tinyauth\.|pangolin\..*\.(auth|rules)\b|dockflare\.(\d+\.)?access\.|(tsdproxy|tsbridge|docktail)\.)`)
)

// findOtherGuard returns the label or key with which a proxy other than Traefik restricts access to a service, or "".
func findOtherGuard(s types.ServiceConfig, labels types.Mapping) string {
	for label, value := range sortedByKey(labels) {
		if guardLabel.MatchString(label) || (caddyLabel.MatchString(label) && caddyGuard.MatchString(label+" "+value)) {
			return label
		}
	}
	if caddyfile, has := s.Extensions["x-caddy"]; has && caddyGuard.MatchString(fmt.Sprint(caddyfile)) { // Uncloud
		return "x-caddy"
	}
	if access := s.Environment["NETWORK_ACCESS"]; access != nil && *access == "internal" { // nginx-proxy
		return "NETWORK_ACCESS"
	}
	return ""
}
