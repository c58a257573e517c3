package reconcile_test

import (
	"crypto/tls"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

func TestSelfCheckReportsExpiringCertificates(t *testing.T) {
	ca, err := pki.NewCA("mesh")
	if err != nil {
		t.Fatal(err)
	}
	// issueAged returns a certificate that was issued the given time ago.
	issueAged := func(ago time.Duration) (chain, key []byte) {
		t.Helper()
		chain, key, err := ca.Issue("server", []string{pki.ControllerName})
		if err != nil {
			t.Fatal(err)
		}
		cert, err := pki.ParseCertificate(chain)
		if err != nil {
			t.Fatal(err)
		}
		if chain, err = ca.Renew(cert, time.Now().Add(-ago)); err != nil {
			t.Fatal(err)
		}
		return chain, key
	}
	const month = 730 * time.Hour
	chain, key := issueAged(20 * month)
	keys, err := ca.AppendCAKey(key)
	if err != nil {
		t.Fatal(err)
	}
	m := newMesh(t, func(c *reconcile.Config) {
		c.Certificate = chain
		c.Key = keys
	})
	expiryFinding := func(server string) (found api.Finding, ok bool) {
		t.Helper()
		findings := mustCall(m, api.SystemSelfCheck, api.None{}).Findings
		at := slices.IndexFunc(findings, func(f api.Finding) bool { return f.Check == "certificate.ends" && strings.Contains(f.Message, server) })
		if at < 0 {
			return found, false
		}
		return findings[at], true
	}
	for _, server := range []string{"the controller", "the broker", "the database"} {
		if found, ok := expiryFinding(server); ok {
			t.Errorf("unexpected finding for a new or self-renewing certificate: %+v", found)
		}
	}
	old, oldKey := issueAged(30 * month)
	tlsConfig, err := pki.ServerConfig(old, oldKey)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := tls.Listen("tcp", "127.0.0.1:0", tlsConfig)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func(c *tls.Conn) { _ = c.Handshake(); c.Close() }(conn.(*tls.Conn))
		}
	}()
	m.Uses(inventory.Registry{Node: "n7", URL: "https://" + listener.Addr().(*net.TCPAddr).String(), CA: "PEM", Fingerprint: "sha256:aa"})
	if found, ok := expiryFinding("registry@n7"); !ok || found.Severity != "error" || !strings.Contains(found.Fix, "mesh registry issue --node n7") {
		t.Errorf("finding for an expired registry certificate = %+v, want an error with the reissue command", found)
	}
	m.Stop()
	m.Config.Key = key
	m.Start()
	if found, ok := expiryFinding("the controller"); !ok || found.Severity != "warning" || !strings.Contains(found.Fix, "docs/operations/certificates.md") {
		t.Errorf("finding for a controller without the CA key = %+v, want a warning", found)
	}
}
