package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// Proxy lets the local container engine pull from the mesh's registry through 127.0.0.1:<port>. Engines
// accept plain HTTP on loopback, so they need no certificates or tokens, and image references stay valid if
// the registry moves. The proxy is read-only and does not cache.
type Proxy struct {
	listener net.Listener
	http     *http.Server
	target   atomic.Pointer[httputil.ReverseProxy]
	log      *slog.Logger
}

// NewProxy listens on a loopback address. The proxy responds with 503 until [Proxy.Update] is called.
func NewProxy(listen string, log *slog.Logger) (*Proxy, error) {
	host, _, err := net.SplitHostPort(listen)
	if err != nil {
		return nil, fmt.Errorf("start registry proxy: %w", err)
	}
	if ip := net.ParseIP(host); ip == nil || !ip.IsLoopback() {
		return nil, fmt.Errorf("start registry proxy: %s is not a loopback address; other machines could pull with this node's token", host)
	}
	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return nil, fmt.Errorf("start registry proxy: %w", err)
	}
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	p := &Proxy{listener: listener, log: log}
	p.http = &http.Server{
		Handler: p, ReadHeaderTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	return p, nil
}

// Address returns the proxy's host:port. The image registry.mesh/x@sha256:… is pulled as
// <Address>/x@sha256:….
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Update sets the registry and token for subsequent requests.
func (p *Proxy) Update(config Config) error {
	base, err := parseBaseURL(config.URL)
	if err != nil {
		return err
	}
	transport, err := newRegistryTransport(config, base)
	if err != nil {
		return fmt.Errorf("configure TLS for registry %s: %w", base.Host, err)
	}
	old := p.target.Swap(p.newReverseProxy(base, transport, config.Token))
	if old != nil {
		closeIdleConnections(old.Transport)
	}
	return nil
}

func (p *Proxy) newReverseProxy(base *url.URL, transport http.RoundTripper, token string) *httputil.ReverseProxy {
	return &httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(base)
			r.Out.Host = base.Host
			r.Out.Header.Del("Cookie")
			r.Out.Header.Set("Authorization", "Bearer "+token)
		},
		ModifyResponse: func(response *http.Response) error {
			if isInsufficientScope(response) {
				response.StatusCode, response.Status = http.StatusForbidden, "403 Forbidden"
			}
			// Remove the WWW-Authenticate header, or the container engine would look for a token server.
			response.Header.Del("Www-Authenticate")
			response.Header.Del("Set-Cookie")
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, r *http.Request, err error) {
			p.log.Warn("failed to reach registry", "registry", base.Host, "path", r.URL.Path, "error", err)
			Refuse(w, http.StatusBadGateway, "UNAVAILABLE", "the mesh's registry at "+base.Host+" could not be reached")
		},
		ErrorLog: slog.NewLogLogger(p.log.Handler(), slog.LevelDebug),
	}
}

func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case !isLoopbackHost(r.Host): // blocks DNS rebinding from a browser
		Refuse(w, http.StatusForbidden, "DENIED", "the Host header must be a loopback address")
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		Refuse(w, http.StatusMethodNotAllowed, "UNSUPPORTED", "this proxy is read-only")
	case !strings.HasPrefix(r.URL.Path, "/v2/"):
		Refuse(w, http.StatusNotFound, "NAME_UNKNOWN", "not a registry API path")
	default:
		target := p.target.Load()
		if target == nil {
			Refuse(w, http.StatusServiceUnavailable, "UNAVAILABLE", "no registry is configured on this node yet")
			return
		}
		target.ServeHTTP(w, r)
	}
}

func isLoopbackHost(host string) bool {
	if name, _, err := net.SplitHostPort(host); err == nil {
		host = name
	}
	ip := net.ParseIP(strings.Trim(host, "[]"))
	return host == "localhost" || (ip != nil && ip.IsLoopback())
}

// Serve handles requests until ctx is cancelled.
func (p *Proxy) Serve(ctx context.Context) error {
	failed := make(chan error, 1)
	go func() { failed <- p.http.Serve(p.listener) }()
	var err error
	select {
	case <-ctx.Done():
		timeout, cancel := context.WithTimeout(context.WithoutCancel(ctx), Drain)
		defer cancel()
		err = p.http.Shutdown(timeout)
		<-failed //nolint:errcheck // always http.ErrServerClosed after Shutdown
	case err = <-failed:
	}
	return errors.Join(err, p.Close())
}

// Close stops the proxy immediately.
func (p *Proxy) Close() error {
	err := p.http.Close()
	_ = p.listener.Close() // already closed if Serve was called
	if target := p.target.Load(); target != nil {
		closeIdleConnections(target.Transport)
	}
	return err
}
