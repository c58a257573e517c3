package secrets_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// newMeshWithTLSProvider runs web on n2, and on n1 a provider that has the postgres module's setting and secret.
func newMeshWithTLSProvider(t *testing.T, legacy bool) *mesh {
	m := newMesh(t)
	if legacy {
		m.exec(`INSERT INTO mesh.legacy_defaults DEFAULT VALUES`)
	}
	m.build(schema.Manifest{
		Module: "postgres", Provides: []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432, Grants: "/srv/grants"}},
		Settings:   map[string]schema.Setting{"tls": {Type: "string", Default: []byte(`"off"`)}},
		OwnSecrets: map[string]schema.OwnSecret{"tls": {Path: "/etc/tls.pem"}},
		Resources:  []schema.Resource{{ID: "receipts", Type: schema.TypeDirectory, Path: "/srv/grants/receipts"}},
	})
	m.assign("postgres", "n1")
	m.assign("web", "n2")
	m.deployAll()
	return m
}

func (m *mesh) wantURLSuffix(want string) (c schema.Credential) {
	m.t.Helper()
	m.check(json.Unmarshal(m.unseal("n2", "web/credential.")[0], &c))
	if !strings.HasSuffix(c.URL, want) {
		m.t.Errorf("URL = %s, want the suffix %s", c.URL, want)
	}
	return c
}

func TestNewMeshIssuesCertificateThatConsumersTrust(t *testing.T) {
	m := newMeshWithTLSProvider(t, false)
	wantCertificateFor := func(address string) {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(m.wantURLSuffix("?sslmode=require").CA))
		secret := m.unseal("n1", "postgres/secret.tls")[0]
		pair, err := tls.X509KeyPair(secret, secret)
		m.check(err)
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: address}); err != nil {
			t.Errorf("verify the certificate for %s: %v", address, err)
		}
	}
	wantCertificateFor("10.0.0.1")
	if got, want := m.compose("n1").Declaration.Hash, m.pushed["n1"].Hash; got != want {
		t.Errorf("hash of an unchanged node = %s, want %s", got, want)
	}
	m.inTx(func(tx pgx.Tx) error { return inventory.SetAddress(t.Context(), tx, "n1", "10.0.0.9") })
	wantCertificateFor("10.0.0.9")
}

func TestUpgradedMeshKeepsPlaintextLoginUntilConsumerSwitches(t *testing.T) {
	m := newMeshWithTLSProvider(t, true)
	m.wantURLSuffix("?sslmode=disable")
	call(m, api.AssignmentAdd, api.AssignIn{Module: "postgres", Node: "n1", Settings: map[string]string{"tls": "on"}})
	m.wantURLSuffix("?sslmode=require")
	if got := len(m.unseal("n1", "postgres/grant.")); got != 2 {
		t.Errorf("grants before the consumer is deployed = %d, want the old and the new", got)
	}
}
