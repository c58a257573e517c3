package routing_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestLongOneWildcardCertificateServesModulesAndPreviews(t *testing.T) {
	const domain, wrongSecret = "apps.example.test", "YS1rZXktdGhhdC13YXMtcmV2b2tlZA=="
	m, knot := newMesh(t), testenv.StartKnot(t, "example.test")
	p := startPebble(t, m.nodes, knot.Address)
	wantOrders := func(want int32) {
		t.Helper()
		if got := p.orders.Load(); got != want {
			t.Fatalf("orders = %d, want %d", got, want)
		}
	}
	setKey := func(key string) {
		provider := api.DNSProvider{Name: api.DNSProviderRFC2136, Server: knot.Address, NameServers: []string{knot.Address}}
		reconciletest.Do(m.Mesh, api.CertificateDNS, api.CertificateDNSIn{DNS: &provider, Credentials: key})
	}
	reconciletest.Do(m.Mesh, api.DomainDefault, api.DomainDefaultIn{Domain: domain})
	reconciletest.Do(m.Mesh, api.CertificateACME, p.settings)
	setKey(knot.Key)
	m.build("shop", "", "")
	m.build("blog", "", "")
	m.deploy("shop", "n1", "n2", "n3")
	m.deploy("blog", "n1")
	m.deploy(m.buildPreview("preview-a"), "n2")
	first := m.mustServe("shop."+domain, p.root)
	hosts := []string{"blog." + domain, "shop-preview-a." + domain, "shop." + domain}
	for _, host := range hosts {
		if got := m.mustServe(host, p.root); got != first {
			t.Errorf("serial for %s = %s, want %s", host, got, first)
		}
	}
	wantOrders(1)
	listed := reconciletest.Do(m.Mesh, api.CertificateList, api.None{}).Certificates
	if len(listed) != 1 || listed[0].Name != "*."+domain || !slices.Equal(listed[0].Hosts, hosts) || p.challenges.Load() > 0 {
		t.Errorf("certificates = %+v after %d HTTP challenges, want only the wildcard, and none", listed, p.challenges.Load())
	}
	left, _, err := (&dns.Client{Net: "tcp"}).Exchange(new(dns.Msg).SetQuestion("_acme-challenge."+domain+".", dns.TypeTXT), knot.Address)
	if err != nil || len(left.Answer) > 0 {
		t.Errorf("challenge records = %v, %v, want none", left, err)
	}

	t.Log("the certificate outlives the module that it was ordered for")
	m.remove("shop")
	if got := m.mustServe("blog."+domain, p.root); got != first {
		t.Errorf("serial = %s, want %s", got, first)
	}
	wantOrders(1)

	t.Log("a refused key shows in mesh doctor, and a corrected one renews at once")
	setKey("hmac-sha256:acme:" + wrongSecret)
	m.reachRenewalDate()
	m.await("mesh doctor reports the failure", func() bool { return m.doctor("certificate.acme").Message != "" })
	if got := m.doctor("certificate.acme"); !strings.Contains(got.Message, "old certificate serves") || !strings.Contains(got.Message, "BADSIG") {
		t.Errorf("finding = %+v, want the old certificate and the name server's error", got)
	}
	m.wantNotInDatabase(wrongSecret)
	setKey(knot.Key)
	second := m.awaitNewCertificate("blog."+domain, p.root, first)
	wantOrders(3)
	m.wantNotInDatabase(strings.TrimPrefix(knot.Key, "hmac-sha256:acme:"))

	t.Log("a name that the wildcard does not cover gets its own certificate, also by DNS-01")
	m.build("docs", "docs.blog."+domain, "")
	m.deploy("docs", "n1")
	if got := m.mustServe("docs.blog."+domain, p.root); got == second || p.challenges.Load() > 0 {
		t.Errorf("serial = %s after %d HTTP challenges, want a new one, and none", got, p.challenges.Load())
	}
	wantOrders(4)
}
