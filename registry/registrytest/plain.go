package registrytest

import (
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
)

// StartPlain starts a registry that needs neither TLS nor a token, and returns its address.
func StartPlain(t testing.TB) string {
	store := Start(t)
	transport, token := store.Transport(), store.Config().Token
	server := httptest.NewServer(&httputil.ReverseProxy{Transport: transport, Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "https", Host: store.Address})
		r.SetXForwarded()
		r.Out.Header.Set("Authorization", "Bearer "+token)
	}})
	t.Cleanup(transport.CloseIdleConnections)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}
