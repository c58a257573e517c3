package apiclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// ingressDialTimeout limits the connection to one of the addresses at which an ingress may be reachable.
const ingressDialTimeout = 3 * time.Second

// AnswerTimeout limits the wait for a deployed application's first answer. It may accept connections before it can serve.
const AnswerTimeout = 30 * time.Second

var errUnconfirmedRoute = errors.New("no ingress has confirmed the route yet")

// ExpectedURL returns the address that a module is going to have, or "" if it has no route. client may be nil.
func ExpectedURL(ctx context.Context, client api.Caller, module *schema.Module) string {
	_, route := inspection.WebRoute(module)
	if route == nil {
		return ""
	}
	return "https://" + cmp.Or(route.Host, defaultHost(listDomains(ctx, client), module.Name, "")) + route.Path
}

// ExpectedURLs returns an address for each host name that a module is going to serve, starting with [ExpectedURL].
func ExpectedURLs(ctx context.Context, client api.Caller, module *schema.Module) (urls []string) {
	if !schema.HasRoutes(module.Resources) {
		return nil
	}
	add := func(url string) {
		host, _, _ := strings.Cut(strings.TrimPrefix(url, "https://"), "/")
		isListed := func(other string) bool { return strings.HasPrefix(other+"/", "https://"+host+"/") }
		if url != "" && !slices.ContainsFunc(urls, isListed) {
			urls = append(urls, url)
		}
	}
	add(ExpectedURL(ctx, client, module))
	domains := listDomains(ctx, client)
	var first string // the container that gets the module's own name
	for _, r := range module.Resources {
		for _, route := range r.Routes {
			if route.Host == "" {
				first = cmp.Or(first, r.ID)
				route.Host = defaultHost(domains, module.Name, r.ID)
				if r.ID == first {
					route.Host = defaultHost(domains, module.Name, "")
				}
			}
			add("https://" + route.Host + route.Path)
		}
	}
	for _, added := range domains.Domains {
		if added.Module == module.Name && !added.Default {
			add("https://" + added.Host)
		}
	}
	return urls
}

func listDomains(ctx context.Context, client api.Caller) (domains api.Domains) {
	if client != nil {
		domains, _ = api.DomainList.Do(ctx, client, api.None{}) // the real address is shown at the end
	}
	return domains
}

// defaultHost predicts the name of a container's routes without a host. container is empty for the first that has such a route.
func defaultHost(domains api.Domains, module, container string) string {
	if i := slices.IndexFunc(domains.Domains, func(d api.Domain) bool { return d.Module == module && d.Default && d.Container == container }); i >= 0 {
		return domains.Domains[i].Host
	}
	return strings.TrimPrefix(container+"-"+module, "-") + "." + cmp.Or(domains.Default, "localhost")
}

// Probe requests a deployed module's page through an ingress.
type Probe struct {
	URL       string
	Route     api.Route
	Ingresses []api.Ingress

	caller api.Caller
	tls    *tls.Config
	tryDNS bool // also try the route's host name, for nodes behind NAT
	// confirmed has the addresses of the ingresses that are known to have the route. Any other may answer 404 itself.
	// It only grows: an ingress that is catching up with another module's routes still has this one.
	confirmed []string
	visitor   *http.Client
	attempted bool
	hidden    bool // the operator's role does not show any ingress
}

// NewProbe returns a probe for the route that has the expected URL, or else the module's first. The default is the module's own host
// name. It returns nil for a module without a route. With tryDNS, the probe also connects to the route's host name.
func NewProbe(ctx context.Context, caller api.Caller, module, expectedURL string, tryDNS bool) (*Probe, error) {
	list, err := api.RouteList.Do(ctx, caller, api.None{})
	if err != nil {
		return nil, err
	}
	routes := slices.DeleteFunc(list.Routes, func(r api.Route) bool { return r.Module != module || r.Port == 0 })
	if len(routes) == 0 {
		return nil, nil
	}
	if expectedURL == "" {
		expectedURL = "https://" + defaultHost(listDomains(ctx, caller), module, "")
	}
	route := routes[max(0, slices.IndexFunc(routes, func(r api.Route) bool { return strings.TrimSuffix("https://"+r.Host+r.Path, "/") == expectedURL }))]
	ca, err := api.CertificateCA.Do(ctx, caller, api.None{})
	if err != nil {
		return nil, err
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM([]byte(ca.PEM))
	p := &Probe{URL: strings.TrimSuffix(route.URL, "/"), Route: route, caller: caller, tls: &tls.Config{RootCAs: roots}, tryDNS: tryDNS}
	p.hidden = list.Limited && len(list.Ingresses) == 0
	p.recordIngresses(list.Ingresses)
	return p, nil
}

// Close closes the probe's connections.
func (p *Probe) Close() { p.visitor.CloseIdleConnections() }

func (p *Probe) recordIngresses(ingresses []api.Ingress) {
	p.Ingresses = ingresses
	for _, ingress := range ingresses {
		for address := range strings.FieldsSeq(ingress.PublicAddress + " " + ingress.Address) {
			if ingress.Current && !slices.Contains(p.confirmed, address) {
				p.confirmed = append(p.confirmed, address)
			}
		}
	}
	p.visitor = ingressClient(p.confirmed, p.tls, p.tryDNS)
}

// ingressClient returns a client that connects to the given addresses, because DNS may not point at them yet. With tryDNS, it
// tries the name last.
func ingressClient(addresses []string, config *tls.Config, tryDNS bool) *http.Client {
	dial := func(ctx context.Context, network, named string) (net.Conn, error) {
		dialer, candidates, failures := net.Dialer{Timeout: ingressDialTimeout}, slices.Clip(addresses), error(nil)
		if tryDNS {
			candidates = append(candidates, resolveLocalhost(named))
		}
		for _, address := range candidates {
			conn, err := dialer.DialContext(ctx, network, address)
			if err == nil {
				return conn, nil
			}
			failures = cmp.Or(failures, err)
		}
		return nil, failures
	}
	return &http.Client{
		Transport:     &http.Transport{DialContext: dial, TLSClientConfig: config.Clone(), ForceAttemptHTTP2: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// resolveLocalhost replaces a .localhost name with the loopback address, as browsers do. DNS servers do not know these names.
func resolveLocalhost(address string) string {
	if host, port, _ := net.SplitHostPort(address); strings.HasSuffix(host, ".localhost") {
		return net.JoinHostPort("127.0.0.1", port)
	}
	return address
}

// Request fails unless the application answers. Any status below 500 counts: an API need not have a home page.
// Each repeated attempt lists the ingresses again.
func (p *Probe) Request(ctx context.Context) error {
	if p.hidden { // the release has already waited for the health check and the routes
		return nil
	}
	if p.attempted {
		list, err := api.RouteList.Do(ctx, p.caller, api.None{})
		if err != nil {
			return err
		}
		p.Close()
		p.recordIngresses(list.Ingresses)
	}
	p.attempted = true
	if len(p.confirmed) == 0 {
		return errUnconfirmedRoute
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, p.URL, nil)
	if err != nil {
		return err
	}
	response, err := p.visitor.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusInternalServerError {
		return errors.New(p.URL + " returns " + response.Status)
	}
	if redirectsToItself(response) {
		return errors.New(p.URL + " redirects to itself, probably because the ingress forwards plain HTTP; " +
			"make it trust X-Forwarded-Proto, turn its HTTPS redirect off, or route the service behind its proxy")
	}
	return nil
}

// redirectsToItself ignores the port, which the application does not know. A redirect that sets a cookie may happen only once.
func redirectsToItself(response *http.Response) bool {
	to, err := response.Location()
	if err != nil {
		return false
	}
	from := response.Request.URL
	isSame := to.Scheme == from.Scheme && to.Hostname() == from.Hostname() && to.RequestURI() == from.RequestURI()
	return isSame && response.StatusCode/100 == 3 && len(response.Cookies()) == 0
}
