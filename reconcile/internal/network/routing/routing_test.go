package routing_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/network/routing"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("error = %v, want %q", err, text)
	}
}

func TestLongReplicaStaysUntilReachableIngressesKnowItsReplacement(t *testing.T) {
	m := newMesh(t)
	n1, n2, n3 := m.nodes[0], m.nodes[1], m.nodes[2]
	m.deploy(schema.IngressModule, "n2", "n3")
	m.build("shop", shopHost, "")
	m.deploy("shop", "n1")
	m.mustServe(shopHost, m.routeCA())

	move := func(from, to *node) api.Release {
		n3.update(func() { n3.dropTables = true })
		m.assign("shop", to.Name)
		reconciletest.Do(m.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: from.Name})
		release := reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop"})
		m.await("only n3 lacks the new replica", func() bool {
			return to.runs("shop") && must(new(routing.Observer).Progress(t.Context(), m.Pool, "shop")).Waiting == "waiting for the ingress on n3"
		})
		return release
	}
	release := move(n1, n2)
	sentAt := func() (at string) {
		n3.check(m.Pool.QueryRow(t.Context(), `SELECT sent_at::text FROM mesh.ingresses WHERE node = 'n3'`).Scan(&at))
		return at
	}
	first := sentAt()
	m.await("the lost table is sent again", func() bool { return sentAt() != first })
	if !n1.runs("shop") {
		t.Fatal("the old replica was removed before n3 knew its replacement")
	}
	must(m.Pool.Exec(t.Context(), `UPDATE mesh.ingresses SET sent_at = sent_at - interval '5s'`))
	n3.update(func() { n3.dropTables = false })
	m.finish(release)
	m.mustServe(shopHost, m.routeCA())
	if got := must(n3.client.Table()).Routes[0].Nodes; n1.runs("shop") || !slices.Equal(got, []string{"n2"}) {
		t.Errorf("n3 routes to %v, want only n2, and no replica on n1", got)
	}
	if got := must(inventory.AssignmentsOf(t.Context(), m.Pool, "n1")); len(got) != 1 || got[0].Module != schema.IngressModule {
		t.Errorf("assignments of n1 = %+v, want the ingress to stay", got)
	}

	t.Log("a node that stops answering is not waited for")
	release = move(n2, n1)
	n3.mu.Lock()
	defer n3.mu.Unlock()
	m.await("the old replica is removed", func() bool {
		must(m.Pool.Exec(t.Context(), `UPDATE mesh.ingresses SET unanswered_since = mesh.mesh_now() - interval '16s' WHERE node = 'n3'`))
		return !n2.runs("shop")
	})
	if got := strings.Join(m.finish(release).Warnings, "\n"); !strings.Contains(got, "n3 is unreachable") {
		t.Errorf("warnings = %q, want n3 unreachable", got)
	}
}

func TestDuplicateHostNameIsRefusedBeforeAnythingChanges(t *testing.T) {
	const taken = "host name " + shopHost + " belongs to shop"
	m, ctx := newMesh(t), t.Context()
	m.build("shop", shopHost, "")
	m.build("api", shopHost, "/api")
	m.build("copy", shopHost, "")
	m.assign("api", "n2")
	m.deploy("shop", "n1")

	_, err := api.AssignmentAdd.Do(ctx, m, api.AssignIn{Module: "copy", Node: "n3"})
	wantError(t, err, taken)
	_, err = api.ReleaseStart.Do(ctx, m, api.ReleaseIn{Module: "copy", Place: &api.PlaceIn{Module: "copy", Replicas: new(1)}})
	wantError(t, err, taken)
	_, err = api.ReleaseStart.Do(ctx, m, api.ReleaseIn{Module: "api"})
	wantError(t, err, taken)
	_, err = api.PlacementPut.Do(ctx, m, api.PlaceIn{Module: "copy"})
	wantError(t, err, taken)
	composedEarlier := schema.Declaration{Node: "n2", Resources: []schema.Resource{{ID: "api/run", Routes: []schema.Route{{Host: shopHost}}}}}
	wantError(t, m.Pool.Tx(ctx, func(tx pgx.Tx) error { return inventory.RecordRoutes(ctx, tx, composedEarlier) }), taken)
	if got := must(inventory.AssignmentsTo(ctx, m.Pool, "copy")); len(got) > 0 || m.Node("n2").Pushed+m.Node("n3").Pushed > 0 {
		t.Fatalf("assignments of copy = %v; want none, and no push", got)
	}

	reconciletest.Do(m.Mesh, api.RouteShare, api.SharedHost{Host: shopHost, Modules: []string{"shop", "api", "copy"}})
	m.deploy("api")
	_, err = api.AssignmentAdd.Do(ctx, m, api.AssignIn{Module: "copy", Node: "n3"})
	wantError(t, err, "already routed to shop")

	m.build("shop", "store.example.test", "")
	m.deploy("shop")
	m.deploy("copy", "n3")
	m.mustServe(shopHost, m.routeCA())
}

func TestDroppedRouteRemainsWhileNodeMayServeIt(t *testing.T) {
	m, ctx := reconciletest.New(t), t.Context()
	m.Join("n1")
	routed := []schema.Resource{{ID: "shop/run", Routes: []schema.Route{{Host: shopHost, Port: 80}}}}
	statuses := func(id, message string) []schema.ResourceStatus {
		return []schema.ResourceStatus{{ID: id, Message: message}}
	}
	for name, test := range map[string]struct {
		report schema.Report
		want   bool
	}{
		"applying": {schema.Report{Resources: statuses("shop/run", "")}, false},
		"rolled back": {schema.Report{
			Outcome: "rolled-back", Resources: statuses("shop/run", "undone"),
			Inventory: map[string]json.RawMessage{schema.InventoryFailures: json.RawMessage(`{"rolledBack":["shop/run"]}`)},
		}, false},
		"other module failing": {schema.Report{Outcome: "failed", Resources: statuses("blog/run", "unhealthy")}, true},
	} {
		m.Transact(func(tx pgx.Tx) error {
			err := errors.Join(inventory.RecordRoutes(ctx, tx, schema.Declaration{Node: "n1", Generation: 1, Resources: routed}),
				inventory.RecordRoutes(ctx, tx, schema.Declaration{Node: "n1", Generation: 2}))
			test.report.Node, test.report.Applied, test.report.Seen = "n1", 1, 2
			got, releaseErr := inventory.ReleaseRoutes(ctx, tx, test.report)
			if got != test.want {
				t.Errorf("%s: released = %t, want %t", name, got, test.want)
			}
			return errors.Join(err, releaseErr)
		})
	}
}

func TestRouteCertificateIsNotAcceptedAsMeshServer(t *testing.T) {
	m, meshCA := newMesh(t), must(pki.NewCA("mesh"))
	chain, key, err := meshCA.Issue("controller", []string{pki.ControllerName})
	_, caKey, pemErr := meshCA.PEM()
	if err := errors.Join(err, pemErr); err != nil {
		t.Fatal(err)
	}
	m.Stop()
	m.Config.Certificate, m.Config.Key = chain, slices.Concat(key, caKey)
	m.Start()
	m.build("shop", pki.ControllerName, "")
	m.deploy("shop", "n1")
	n1 := m.nodes[0]
	leaf := must(n1.get(pki.ControllerName, m.routeCA()))

	joining := pki.ClientConfig(pki.ChainFingerprint(chain))
	joining.ServerName = pki.ControllerName
	if _, err := tls.Dial("tcp", n1.https, joining); !errors.Is(err, pki.ErrPin) {
		t.Errorf("handshake as a client of the controller: %v, want %v", err, pki.ErrPin)
	}
	roots := x509.NewCertPool()
	roots.AddCert(meshCA.Cert)
	roots.AppendCertsFromPEM([]byte(must(n1.client.Table()).PeerCA))
	_, err = leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	wantError(t, err, "unknown authority")
}

func TestSuppliedCertificateTakesPrecedenceUntilRemoved(t *testing.T) {
	m, ctx, ca := newMesh(t), t.Context(), must(pki.NewCA("company"))
	m.build("shop", shopHost, "")
	m.deploy("shop", "n1", "n2", "n3")
	chain, key, err := ca.Issue("wildcard", []string{"*.example.test"})
	if err != nil {
		t.Fatal(err)
	}
	combined := string(key) + string(chain)
	reconciletest.Do(m.Mesh, api.CertificatePut, api.CertificatePutIn{Name: "wildcard", Chain: combined, Key: combined})
	supplied := m.awaitNewCertificate(shopHost, ca.Cert, "")
	if must(m.Pool.Exec(ctx, `SELECT FROM mesh.ingress_certificates WHERE chain LIKE '%PRIVATE%'`)).RowsAffected() > 0 {
		t.Error("a private key is stored unencrypted")
	}
	must(m.Pool.Exec(ctx, `UPDATE mesh.ingress_certificates SET renew_at = now(), expires_at = now() + '1 day' WHERE name = 'wildcard'`))
	if got := m.doctor("certificate.ends").Fix; !strings.Contains(got, "mesh cert put wildcard") {
		t.Errorf("remedy for the expiring certificate = %q, want mesh cert put", got)
	}
	reconciletest.Do(m.Mesh, api.CertificateRemove, api.CertificateRef{Name: "wildcard"})
	m.awaitNewCertificate(shopHost, m.routeCA(), supplied)

	m.build("shop", "store.example.test", "")
	m.deploy("shop")
	m.Transact(func(tx pgx.Tx) error {
		_, err := m.Host.Context().Prune(ctx, tx, "ingress", extension.PruneLimits{Batch: 10})
		return err
	})
	if got := must(m.Pool.Exec(ctx, `SELECT FROM mesh.kept_secrets WHERE name LIKE 'ingress/%'`)).RowsAffected(); got != 4 {
		t.Errorf("keys after pruning = %d, want those of two CAs, the peer identity and one host", got)
	}
}

// A launch requests its application at the listed address.
func TestIngressIsListedAtItsListenAddress(t *testing.T) {
	m := newMesh(t)
	reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{
		Module: schema.IngressModule, Node: "n1", Settings: map[string]string{"listen-address": "127.0.0.9"},
	})
	m.deploy(schema.IngressModule)
	m.AwaitWork()
	listed := reconciletest.Do(m.Mesh, api.RouteList, api.None{}).Ingresses
	if len(listed) != 1 || !strings.HasPrefix(listed[0].Address, "127.0.0.9:") {
		t.Errorf("ingresses = %+v, want one at 127.0.0.9", listed)
	}
}
