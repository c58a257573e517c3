package ingress_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const emailHeader = "X-Auth-Request-Email"

// withCondition returns a copy of the site, all of whose routes have a condition.
func (s site) withCondition(c access.Condition) *site {
	s.table.Conditions = []access.Condition{c}
	s.table.Routes = slices.Clone(s.table.Routes)
	for i := range s.table.Routes {
		s.table.Routes[i].PasswordID = c.ID
	}
	return &s
}

// BenchmarkIngressAddressList compares with an open route of the last release without lists.
func BenchmarkIngressAddressList(b *testing.B) {
	const target = 0.9
	ranges := []string{"127.0.0.0/8"}
	for i := 1; i < 1000; i++ {
		ranges = append(ranges, fmt.Sprintf("%d.%d.0.0/16", 100+i/20, i%20*2))
	}
	open := newSite(b, 1000)
	limited := open.withCondition(access.Condition{ID: "from-bench", From: ranges})
	requireShare(b, "HTTP1-GET", open, limited.startMesh(b, "mesh", nil), open.startRelease(b, testenv.Version5, nil), target)
}

// BenchmarkIngressForwardAuth has every proxy ask the same sign-in server, and pass one header on.
func BenchmarkIngressForwardAuth(b *testing.B) {
	serve := func(handler http.HandlerFunc) *net.TCPAddr {
		server := httptest.NewServer(handler)
		b.Cleanup(server.Close)
		return server.Listener.Addr().(*net.TCPAddr)
	}
	site := newSite(b, clients).withCondition(access.Condition{ID: "auth-bench", Auth: &access.ForwardAuth{Module: "login", Headers: []string{emailHeader}}})
	site.signIn = serve(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set(emailHeader, "anna@example.org")
		w.WriteHeader(http.StatusAccepted)
	})
	site.app = serve(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(emailHeader) == "" { // a proxy that does not ask must fail the benchmark
			w.WriteHeader(http.StatusUnauthorized)
		}
		w.Header().Set("Content-Type", "text/plain")
		io.WriteString(w, payload)
	})
	for i := range site.table.Routes {
		site.table.Routes[i].Port = site.app.Port
	}
	proxies := append([]*proxy{site.startMesh(b, "mesh", nil)}, site.startBaselines(b, "caddy", "traefik")...)
	var ratios map[string]float64
	b.Run("HTTP1-GET", func(b *testing.B) { ratios = compare(b, site, workload{}, proxies) })
	for name, ratio := range ratios {
		if ratio < 1 {
			b.Errorf("with forward authentication, the ingress reaches %.2f of the throughput of %s, want at least 1", ratio, name)
		}
	}
}

// signInBackend returns the sign-in module's backend, given a copy of the application's.
func (s *site) signInBackend(b control.Backend) control.Backend {
	b.ID = "login/server"
	b.Container = "login"
	b.Routes = []control.Route{{Host: "login.example.test", Port: s.signIn.Port}}
	return b
}

// caddyForwardAuth is the handler that Caddy's directive forward_auth expands to.
func (s *site) caddyForwardAuth() object {
	copyHeader := object{"handler": "headers", "request": object{"set": object{emailHeader: []string{"{http.reverse_proxy.header." + emailHeader + "}"}}}}
	return object{
		"handler": "reverse_proxy", "upstreams": []object{{"dial": s.signIn.String()}}, "rewrite": object{"method": "GET", "uri": "/"},
		"headers": object{"request": object{"set": object{
			"X-Forwarded-Method": []string{"{http.request.method}"}, "X-Forwarded-Uri": []string{"{http.request.uri}"},
		}}},
		"handle_response": []object{{"match": object{"status_code": []int{2}}, "routes": []object{{"handle": []object{copyHeader}}}}},
	}
}

func (s *site) traefikForwardAuth() object {
	return object{"forwardAuth": object{"address": "http://" + s.signIn.String(), "authResponseHeaders": []string{emailHeader}}}
}
