package registrytest

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/registry"
)

// Front is a reverse proxy that injects faults into requests to a registry.
type Front struct {
	*httptest.Server
	Requests atomic.Int64
	// Spoil handles every request; n is the request's number, counting from 1. It either injects a fault or
	// passes the request to the given handler, which forwards it to the registry. Set Spoil before the first
	// request.
	Spoil func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler)

	backend *Registry
}

// NewFront starts a proxy that initially forwards every request. It stops when the test ends.
func NewFront(t testing.TB, backend *Registry) *Front {
	t.Helper()
	target, err := url.Parse(backend.URL)
	requireNoError(t, err)
	transport := backend.Transport()
	t.Cleanup(transport.CloseIdleConnections)
	pass := &httputil.ReverseProxy{Transport: transport, Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	f := &Front{backend: backend, Spoil: func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) { pass.ServeHTTP(w, r) }}
	f.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.Spoil(int(f.Requests.Add(1)), w, r, pass)
	}))
	f.Config.ErrorLog = log.New(io.Discard, "", 0)
	f.StartTLS()
	t.Cleanup(f.Close) // safe even if the test has closed it
	return f
}

// Reach returns a client configuration that connects through the proxy with full permissions.
func (f *Front) Reach() registry.Config {
	config := f.backend.Config()
	config.URL = f.URL
	config.Fingerprint = pki.Fingerprint(f.Certificate())
	return config
}

// Transport returns a transport that trusts the registry's CA and sends no token.
func (r *Registry) Transport() *http.Transport {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(r.CA))
	return &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}}
}
