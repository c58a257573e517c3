package composefile

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

var (
	caddyComment  = regexp.MustCompile(`(?m)(^|\s)#.*$`)
	caddyUpstream = regexp.MustCompile(`reverse_proxy +(?:http://)?([\w.-]+):(\d+)`)
	caddyHTTP     = regexp.MustCompile(`(?m)auto_https +(off|disable_redirects)|^(http://|\S*:80\b)`)
	// caddyPlainLine matches the lines of a Caddyfile that neither restrict nor divert requests.
	caddyPlainLine = regexp.MustCompile(`^(\S* *\{|\s*(\}|handle \{|reverse_proxy \S+|(encode|log|email|local_certs|skip_install_trust)\b.*|))\s*$`)
)

// readCaddyfile returns the configuration that a service mounts, or the example beside it, without comments.
func (c *converter) readCaddyfile(s types.ServiceConfig) string {
	for _, v := range s.Volumes {
		for _, name := range []string{v.Source, path.Join(v.Source, "Caddyfile"), path.Join(v.Source, "Caddyfile.example")} {
			isConfig := v.Type == types.VolumeTypeBind && slices.Contains([]string{"/etc/caddy", "/etc/caddy/Caddyfile"}, path.Clean(v.Target))
			if isConfig && c.source.isFile(name) {
				text, _ := c.source.read(name) // the conversion of the mount reports the error
				return caddyComment.ReplaceAllString(string(text), "")
			}
		}
	}
	return ""
}

// routePastProxies handles the project's own TLS proxies. The ingress forwards plain HTTP, which they redirect to HTTPS indefinitely.
// It returns the services whose routes it has changed. A proxy that may restrict access is bypassed only if hintedPort asks for it.
func (c *converter) routePastProxies(hintedPort int) (changed []string) {
	for _, s := range c.services {
		endsTLS := slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return p.Target == 443 })
		if routes := c.routes[s.Name]; !endsTLS || len(routes) == 0 || routes[0].Port != 80 || hintedPort == 80 || !isProxy(s) {
			continue
		}
		config, where := c.readCaddyfile(s), "services."+s.Name
		upstreams := caddyUpstream.FindAllStringSubmatch(config, maxServices)
		isPlain := len(upstreams) == 1 && !slices.ContainsFunc(strings.Split(config, "\n"), func(line string) bool { return !caddyPlainLine.MatchString(line) })
		var service string
		var port int
		for _, m := range upstreams {
			if number, _ := strconv.Atoi(m[2]); c.hasService(m[1]) && (service == "" || number == hintedPort) {
				service, port = m[1], number
			}
		}
		switch {
		case caddyHTTP.MatchString(config):
		case service == "":
			c.addDecision(where, "gets plain HTTP from the ingress; if it redirects that to HTTPS, turn the redirect off, or route the service behind it")
		case isPlain && !c.isTool(c.Services[service]) && !c.withheld.isGuarded(service), port == hintedPort:
			c.routes[s.Name], c.routes[service], changed = []schema.Route{}, []schema.Route{{Port: port}}, append(changed, s.Name, service)
			c.addDecision(where, "would redirect to HTTPS indefinitely, so the route leads past it to %s; the ingress serves HTTPS, and you can remove this service", service)
		default:
			c.addError(where, "would redirect to HTTPS indefinitely, because the ingress forwards plain HTTP; start its site's address with http://, "+
				"or launch with port %d to route %s without the Caddyfile's rules", port, service)
		}
	}
	return changed
}

func isProxy(s types.ServiceConfig) bool { return proxyImage.MatchString(imageName(s) + " " + s.Name) }

// needsIngressPort reports whether a port is published on one that the ingress listens on.
func needsIngressPort(p types.ServicePortConfig) bool {
	return p.Published == "80" || p.Published == "443"
}

func hasWebPort(s types.ServiceConfig) bool {
	return slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return isWebPort(s, p) })
}
