package routing_test

import (
	"bytes"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
	"github.com/miekg/dns"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// pebble is an ACME server on loopback. It validates each challenge three times, once through each ingress.
type pebble struct {
	settings           api.CertificateACMEIn
	root               *x509.Certificate
	orders, challenges atomic.Int32
	firewalled         atomic.Bool // challenges do not reach the ingresses
	store              *db.MemoryStore
	// refuse, if set, sees the payload of each signed request, and returns the type of a problem with which to respond, or "".
	refuse atomic.Pointer[func(path, payload string) string]
}

func startPebble(t *testing.T, nodes []*node, nameServer string) *pebble {
	t.Setenv("PEBBLE_VA_NOSLEEP", "1")
	t.Setenv("PEBBLE_WFE_NONCEREJECT", "0")
	t.Setenv("PEBBLE_AUTHZREUSE", "0")
	p, logger, store := &pebble{}, log.New(io.Discard, "", 0), db.NewMemoryStore()
	p.store = store
	port := p.startBalancer(t, nodes)
	authority := ca.New(logger, store, "", "ecdsa", 0, 1, map[string]ca.Profile{"default": {ValidityPeriod: 90 * 24 * 3600}})
	frontend := wfe.New(logger, store, va.New(logger, port, port, true, nameServer, store), authority, nil, true, true, 0, 0)
	handler := frontend.Handler()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/order-plz" {
			p.orders.Add(1)
		}
		body := must(io.ReadAll(r.Body))
		r.Body = io.NopCloser(bytes.NewReader(body))
		var jws struct{ Payload string }
		if refuse := p.refuse.Load(); refuse != nil && json.Unmarshal(body, &jws) == nil {
			if problem := (*refuse)(r.URL.Path, string(must(base64.RawURLEncoding.DecodeString(jws.Payload)))); problem != "" {
				w.Header().Set("Content-Type", "application/problem+json")
				w.WriteHeader(http.StatusBadRequest)
				_ = json.NewEncoder(w).Encode(map[string]string{"type": problem})
				return
			}
		}
		handler.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	p.root = authority.GetRootCert(0).Cert
	p.settings = api.CertificateACMEIn{EABKeyID: "test", EABKey: base64.RawURLEncoding.EncodeToString(make([]byte, 32)), ACME: &api.ACME{
		Directory: server.URL + wfe.DirectoryPath, Email: "ops@example.test",
		CA: string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
	}}
	if err := store.AddExternalAccountKeyByID(p.settings.EABKeyID, p.settings.EABKey); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p *pebble) startBalancer(t *testing.T, nodes []*node) (port int) {
	proxy := &httputil.ReverseProxy{Transport: &http.Transport{DisableKeepAlives: true}, Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", nodes[int(p.challenges.Add(1))%len(nodes)].http
	}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.firewalled.Load() {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return portOf(server.Listener.Addr().String())
}

// startLoopbackDNS starts a name server that resolves every name to 127.0.0.1.
func startLoopbackDNS(t *testing.T) (address string) {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { listener.Close() })
	handler := dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		if q := query.Question[0]; q.Qtype == dns.TypeA {
			reply.Answer = []dns.RR{must(dns.NewRR(q.Name + " A 127.0.0.1"))}
		}
		_ = w.WriteMsg(reply)
	})
	go func() { _ = dns.ActivateAndServe(listener, nil, handler) }()
	return listener.Addr().String()
}

func (m *mesh) doctor(check string) api.Finding {
	for _, finding := range reconciletest.Do(m.Mesh, api.SystemSelfCheck, api.None{}).Findings {
		if finding.Check == check {
			return finding
		}
	}
	return api.Finding{}
}

// reachRenewalDate makes the ACME certificates due, and saves the wait for the next periodic check.
func (m *mesh) reachRenewalDate() {
	must(m.Pool.Exec(m.T.Context(), `
UPDATE mesh.ingress_certificates SET renew_at = mesh.mesh_now() WHERE source = 'acme';
UPDATE mesh.work SET due = mesh.mesh_now(), generation = generation + 1 WHERE kind = 'ingress.sync'`))
}

func TestLongACMEOrdersOnceRenewsAndSurvivesFailure(t *testing.T) {
	m := newMesh(t)
	p := startPebble(t, m.nodes, startLoopbackDNS(t))
	wantOrders := func(want int32) {
		t.Helper()
		if got := p.orders.Load(); got != want {
			t.Fatalf("orders = %d, want %d", got, want)
		}
	}
	reconciletest.Do(m.Mesh, api.CertificateACME, p.settings)
	m.build("shop", shopHost, "")
	t.Logf("warnings: %q", m.deploy("shop", "n1", "n2", "n3").Warnings)
	first := m.mustServe(shopHost, p.root)
	wantOrders(1)
	if got := p.challenges.Load(); got != 3 {
		t.Errorf("challenge requests = %d, want one for each ingress", got)
	}
	listed := reconciletest.Do(m.Mesh, api.CertificateList, api.None{}).Certificates[0]
	if got := listed.Expires.Sub(listed.Renews).Round(time.Hour); got != 30*24*time.Hour {
		t.Errorf("renewal is %s before expiry, want 30 days", got)
	}

	t.Log("a restarted controller renews without a push")
	pushed := m.Node("n1").Pushed
	m.Stop()
	m.Start()
	m.reachRenewalDate()
	second := m.awaitNewCertificate(shopHost, p.root, first)
	wantOrders(2)
	if got := m.Node("n1").Pushed; got != pushed {
		t.Errorf("generation = %d, want %d", got, pushed)
	}

	t.Log("a failed renewal shows in mesh doctor while the old certificate serves")
	p.firewalled.Store(true)
	m.reachRenewalDate()
	m.await("mesh doctor reports the failure", func() bool { return m.doctor("certificate.acme").Message != "" })
	if got := m.doctor("certificate.acme").Message; !strings.Contains(got, "old certificate serves") || !strings.Contains(got, "403") {
		t.Errorf("finding = %q, want the old certificate and the CA's error", got)
	}
	if got := m.mustServe(shopHost, p.root); got != second {
		t.Errorf("serial = %s, want %s", got, second)
	}
	wantOrders(3)

	t.Log("a failed first order falls back to the mesh's CA, and does not fail the deploy")
	m.build("blog", "blog.example.test", "")
	if got := strings.Join(m.deploy("blog", "n1").Warnings, "\n"); !strings.Contains(got, "order for blog.example.test failed") {
		t.Errorf("warnings = %q, want the failed order", got)
	}
	m.mustServe("blog.example.test", m.routeCA())
	wantOrders(4)

	p.firewalled.Store(false)
	for _, host := range []string{shopHost, "blog.example.test"} {
		reconciletest.Do(m.Mesh, api.CertificateRenew, api.CertificateRef{Name: host})
		m.awaitNewCertificate(host, p.root, second)
	}
	if got := m.doctor("certificate.acme").Message; got != "" {
		t.Errorf("finding = %q, want none", got)
	}
}
