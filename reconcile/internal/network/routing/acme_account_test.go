package routing_test

import (
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/letsencrypt/pebble/v2/core"
	"github.com/mholt/acmez/v3/acme"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

const newAccountPath, newOrderPath = "/sign-me-up", "/order-plz"

// Some CAs refuse even a lookup that lacks the binding or the contact, and accept a binding only once.
func TestLongACMEWithStrictCA(t *testing.T) {
	m := newMesh(t)
	for _, required := range []string{"externalAccountBinding", "contact"} {
		p := startPebble(t, m.nodes, startLoopbackDNS(t))
		var bindings atomic.Int32
		p.refuse.Store(new(func(path, payload string) string {
			switch {
			case path != newAccountPath:
			case !strings.Contains(payload, `"`+required+`"`):
				return acme.ProblemTypeExternalAccountRequired
			case strings.Contains(payload, `"externalAccountBinding"`) && bindings.Add(1) > 1:
				return acme.ProblemTypeUnauthorized
			}
			return ""
		}))
		reconciletest.Do(m.Mesh, api.CertificateACME, p.settings)
		if required == "externalAccountBinding" {
			m.build("shop", shopHost, "")
			m.deploy("shop", "n1", "n2", "n3")
		}
		first := m.awaitNewCertificate(shopHost, p.root, "")
		reconciletest.Do(m.Mesh, api.CertificateACME, p.settings) // the same binding again
		m.reachRenewalDate()
		second := m.awaitNewCertificate(shopHost, p.root, first)

		t.Log("an account that the CA has lost is looked up again")
		var orders atomic.Int32
		p.refuse.Store(new(func(path, _ string) string {
			if path == newOrderPath && orders.Add(1) == 1 {
				return acme.ProblemTypeAccountDoesNotExist
			}
			return ""
		}))
		m.reachRenewalDate()
		m.awaitNewCertificate(shopHost, p.root, second)
	}
}

func TestLongACMEReplacesRevokedCertificate(t *testing.T) {
	m := newMesh(t)
	p := startPebble(t, m.nodes, startLoopbackDNS(t))
	var replacements atomic.Int32
	p.refuse.Store(new(func(path, payload string) string {
		if path == newOrderPath && strings.Contains(payload, `"replaces"`) {
			replacements.Add(1)
		}
		return ""
	}))
	reconciletest.Do(m.Mesh, api.CertificateACME, p.settings)
	m.build("shop", shopHost, "")
	m.deploy("shop", "n1", "n2", "n3")
	first := must(m.nodes[0].get(shopHost, p.root))
	reachCheckDate := func() {
		must(m.Pool.Exec(t.Context(), `
UPDATE mesh.ingress_certificates SET check_at = mesh.mesh_now();
UPDATE mesh.work SET due = mesh.mesh_now(), generation = generation + 1 WHERE kind = 'ingress.sync'`))
	}
	renews := func() string {
		return reconciletest.Do(m.Mesh, api.CertificateList, api.None{}).Certificates[0].Renews.String()
	}

	planned := renews()
	reachCheckDate()
	m.await("the next check is scheduled", func() bool {
		return must(m.Pool.Exec(t.Context(), `SELECT FROM mesh.ingress_certificates WHERE known_to <> '' AND check_at > mesh.mesh_now()`)).RowsAffected() == 1
	})
	if got := renews(); got != planned {
		t.Errorf("renewal of a good certificate = %s, want %s", got, planned)
	}

	// This is Let's Encrypt's window for a revoked certificate. Pebble's lasts one second, which acmez rejects.
	past := core.SuggestedWindow{Start: time.Now().Add(-time.Hour), End: time.Now().Add(-time.Hour / 2)}
	if err := p.store.SetARIResponse(first.SerialNumber, string(must(json.Marshal(core.RenewalInfo{SuggestedWindow: past})))); err != nil {
		t.Fatal(err)
	}
	reachCheckDate()
	m.awaitNewCertificate(shopHost, p.root, first.SerialNumber.String())
	if orders, replacing := p.orders.Load(), replacements.Load(); orders != 2 || replacing != 1 {
		t.Errorf("orders = %d, of which %d name a predecessor; want 2 and 1", orders, replacing)
	}
}
