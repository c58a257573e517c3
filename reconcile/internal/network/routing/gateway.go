package routing

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const (
	// identityTTL is how long the peer identity, or the failure to load it, is cached. Anyone can start a handshake.
	identityTTL     = 2 * time.Second
	identityTimeout = 2 * time.Second
	hostsTTL        = time.Second
	// maxWebhooks keeps a flood of webhooks from crowding out the catalogue's health checks.
	maxWebhooks = 64
	// headerService names the service in its responses, which tells them from the ingress's own errors.
	headerService = "Mesh-Service"
)

// Gateway is the controller's end of the routes of exposed services. To an ingress, it is one more peer.
type Gateway struct {
	ext       *extension.Context // set when the extension is registered
	catalogue http.RoundTripper
	webhooks  atomic.Int32 // in progress

	passthrough passthroughListener

	hostsMu   sync.Mutex
	hosts     []string // the exposed host names, as last read
	hostsRead time.Time

	mu       sync.Mutex
	identity *tls.Config // nil if it could not be loaded
	expires  time.Time
}

// NewGateway returns a gateway, which the caller must pass to [Extension].
func NewGateway() *Gateway {
	return &Gateway{
		catalogue:   &http.Transport{DisableKeepAlives: true},
		passthrough: passthroughListener{conns: make(chan net.Conn), closed: make(chan struct{})},
	}
}

// TLSConfig implements [tls.Config.GetConfigForClient]. Only ingresses get another configuration than the server's own.
func (g *Gateway) TLSConfig(hello *tls.ClientHelloInfo) (*tls.Config, error) {
	if hello.ServerName != control.PeerName {
		return nil, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Now().Before(g.expires) {
		return g.identity, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(hello.Context()), identityTimeout)
	defer cancel()
	var err error
	g.identity, err = g.loadIdentity(ctx)
	g.expires = time.Now().Add(identityTTL)
	return g.identity, err
}

func (g *Gateway) loadIdentity(ctx context.Context) (*tls.Config, error) {
	var table control.Table
	var id string
	err := g.ext.Store.QueryRow(ctx, `
SELECT i.id, i.chain, ca.chain FROM mesh.ingress_certificates i, mesh.ingress_certificates ca
WHERE (i.source, i.name, ca.source, ca.name) = ($1, $2, $3, $4)`, peerIdentity.source, peerIdentity.name, peerCA.source, peerCA.name).
		Scan(&id, &table.Identity.Chain, &table.PeerCA)
	if err != nil {
		return nil, fmt.Errorf("read the ingresses' certificate: %w", err)
	}
	key, err := g.ext.Secrets.Resolve(ctx, keySecret(id))
	if err != nil {
		return nil, fmt.Errorf("read the ingresses' private key: %w", err)
	}
	table.Identity.Key = string(key)
	return table.PeerTLSConfig()
}

// HTTP2Config returns the server's limits. Tunnels share a connection, so stalled ones must not be able to use up its window.
func (*Gateway) HTTP2Config() *http.HTTP2Config {
	const streams, window = 250, 256 << 10
	return &http.HTTP2Config{MaxConcurrentStreams: streams, MaxReceiveBufferPerStream: window, MaxReceiveBufferPerConnection: streams * window}
}

// Handler serves the tunnels of ingresses, and passes all other requests to direct. exposable has the handler of each service
// but the webhooks. The dashboard's must serve nothing else, so that no spelling of a path reaches a service that is not exposed.
func (g *Gateway) Handler(host *extension.Host, direct http.Handler, exposable map[string]http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// The server requests a client certificate only with the configuration from TLSConfig.
		if r.TLS == nil || r.TLS.ServerName != control.PeerName || len(r.TLS.VerifiedChains) == 0 {
			direct.ServeHTTP(w, r)
			return
		}
		if r.URL.Path == control.PassthroughPath {
			g.passthrough.serve(w, r, host.Ready())
			return
		}
		name, service := r.URL.Query().Get("host"), serviceAt(r.URL.Query().Get("prefix"))
		if r.URL.Path != control.TunnelPath || !g.mayBeExposed(name) {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		hosts, err := inventory.ExposedServices(r.Context(), g.ext.Store)
		if err == nil {
			g.rememberHosts(hosts)
		}
		handler := exposable[service]
		if err == nil && service == api.ServiceHooks {
			handler, err = g.catalogueProxy(r)
		}
		switch {
		case err != nil || !host.Ready(): // the ingress tries another controller
			w.WriteHeader(http.StatusServiceUnavailable)
		case name == "" || hosts[service] != name || handler == nil:
			w.WriteHeader(http.StatusNotFound)
		default:
			serveTunnel(w, r, g.ext.Log, visitorHandler(service, name, handler))
		}
	})
}

// mayBeExposed reports whether a host name is worth a query. Older ingresses try every peer for a module without replicas, so
// other names than the known ones get one query per hostsTTL.
func (g *Gateway) mayBeExposed(name string) bool {
	g.hostsMu.Lock()
	defer g.hostsMu.Unlock()
	if slices.Contains(g.hosts, name) {
		return true
	}
	due := time.Since(g.hostsRead) >= hostsTTL
	if due {
		g.hostsRead = time.Now()
	}
	return due
}

func (g *Gateway) rememberHosts(byService map[string]string) {
	g.hostsMu.Lock()
	defer g.hostsMu.Unlock()
	g.hosts = slices.Collect(maps.Values(byService))
}

// catalogueProxy returns a proxy to the catalogue on the node that has accepted a tunnel, or nil if it has none.
func (g *Gateway) catalogueProxy(tunnel *http.Request) (http.Handler, error) {
	controllers, err := readControllers(tunnel.Context(), g.ext.Store)
	own := []string{tunnel.Host, fmt.Sprint(tunnel.Context().Value(http.LocalAddrContextKey))} // they differ behind NAT
	i := slices.IndexFunc(controllers, func(c controller) bool { return slices.Contains(own, c.address) && c.cataloguePort != "" })
	if i < 0 {
		return nil, err
	}
	target := url.URL{Scheme: "http", Host: net.JoinHostPort("127.0.0.1", controllers[i].cataloguePort), Path: services[api.ServiceHooks].path}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) { r.Out.URL = new(target) }, Transport: g.catalogue,
		ErrorLog: slog.NewLogLogger(g.ext.Log.Handler(), slog.LevelDebug),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			http.Error(w, "The catalogue did not respond.", http.StatusBadGateway)
		},
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer g.webhooks.Add(-1)
		if g.webhooks.Add(1) > maxWebhooks {
			w.Header().Set("Retry-After", "5")
			http.Error(w, "Too many webhooks are in progress.", http.StatusServiceUnavailable)
			return
		}
		proxy.ServeHTTP(w, r)
	}), err
}

// visitorHandler passes the requests for one service to next, with the visitor's address in place of the ingress's.
func visitorHandler(service, host string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(headerService, service)
		switch {
		case serviceAt(r.URL.Path) != service:
			http.Error(w, "The ingress does not serve this path.", http.StatusNotFound)
		case !strings.EqualFold(r.Header.Get("X-Forwarded-Proto"), "https"): // the ingress has allow-http
			http.Redirect(w, r, "https://"+host+r.URL.RequestURI(), http.StatusPermanentRedirect) //nolint:gosec // host is the service's own
		default:
			if client, err := netip.ParseAddr(r.Header.Get("X-Real-Ip")); err == nil {
				r.RemoteAddr = netip.AddrPortFrom(client, 0).String()
			}
			next.ServeHTTP(w, r)
		}
	})
}
