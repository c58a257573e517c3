package routing_test

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/mholt/acmez/v3/acme"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// secretStore returns a store that adds no extension's prefix to names.
func (m *mesh) secretStore() *secrets.Secrets {
	return secrets.New(secrets.Config{Key: must(hkdf.Key(sha256.New, m.Config.DeclarationKey.Seed(), nil, "mesh-kept-secrets/1", 32))})
}

func (m *mesh) replaceKeys() {
	store := m.secretStore()
	m.Transact(func(tx pgx.Tx) error { return routing.ReplaceKeys(m.T.Context(), tx, store) })
	m.Transact(func(tx pgx.Tx) error {
		return m.Host.Context().Work.Enqueue(m.T.Context(), tx, "ingress.sync", "all", time.Time{})
	})
}

func (m *mesh) accountThumbprint() (thumbprint string) {
	if err := m.Pool.QueryRow(m.T.Context(), `SELECT thumbprint FROM mesh.acme_account`).Scan(&thumbprint); err != nil {
		m.T.Fatal(err)
	}
	return thumbprint
}

func TestLongNewKeysReplaceTheRouteCAAndTheACMEAccountsKey(t *testing.T) {
	m := newMesh(t)
	m.build("shop", shopHost, "")
	m.deploy("shop", "n1", "n2", "n3")
	oldCA := m.routeCA()
	serial := m.awaitNewCertificate(shopHost, oldCA, "")
	m.replaceKeys()
	if bytes.Equal(m.routeCA().RawSubjectPublicKeyInfo, oldCA.RawSubjectPublicKeyInfo) {
		t.Fatal("the routes' CA has kept its key")
	}
	m.awaitNewCertificate(shopHost, m.routeCA(), serial)

	p := startPebble(t, m.nodes, startLoopbackDNS(t))
	reconciletest.Do(m.Mesh, api.CertificateACME, p.settings)
	serial = m.awaitNewCertificate(shopHost, p.root, "")
	for _, thiefWasFirst := range []bool{false, true} {
		var rollovers, registrations atomic.Int32
		p.refuse.Store(new(func(path, _ string) string {
			if path == newAccountPath {
				registrations.Add(1)
			}
			if strings.Contains(path, "rollover") && rollovers.Add(1) > 0 && thiefWasFirst {
				return acme.ProblemTypeUnauthorized
			}
			return ""
		}))
		old := m.accountThumbprint()
		m.replaceKeys()
		serial = m.awaitNewCertificate(shopHost, p.root, serial)
		if m.accountThumbprint() == old || rollovers.Load() != 1 || (registrations.Load() > 0) != thiefWasFirst {
			t.Errorf("the CA refuses the old key: %t; got %d rollovers and %d registrations, and a new key: %t",
				thiefWasFirst, rollovers.Load(), registrations.Load(), m.accountThumbprint() != old)
		}
	}
}
