package routing_test

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"go.uber.org/goleak"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/network/ingress"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// The tests run one after another, because starting a second broker takes longer than that.
func TestMain(m *testing.M) {
	// Pebble has no way to stop its validator.
	testenv.Run(m, goleak.IgnoreTopFunction("github.com/letsencrypt/pebble/v2/va.VAImpl.processTasks"))
}

const shopHost = "shop.example.test"

// mesh is a controller and three nodes with real ingress servers. One HTTP server simulates all containers.
type mesh struct {
	*reconciletest.Mesh
	nodes   []*node
	appPort int
	passing []string // the nodes whose ingress relays connections to the controller
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func portOf(address string) int { return int(netip.MustParseAddrPort(address).Port()) }

func newMesh(t *testing.T, passing ...string) *mesh {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "hello") }))
	t.Cleanup(app.Close)
	m := &mesh{Mesh: reconciletest.New(t), appPort: portOf(app.Listener.Addr().String()), passing: passing}
	for _, name := range []string{"n1", "n2", "n3"} {
		m.nodes = append(m.nodes, m.startNode(name))
	}
	m.Hold(reconciletest.Result(reconciletest.Manifest(schema.IngressModule, "1", func(manifest *schema.Manifest) {
		manifest.Settings = map[string]schema.Setting{"pass-controller": {Type: "boolean", Default: json.RawMessage("false")}, "https-port": {Type: "integer", Default: json.RawMessage("443")}}
		manifest.Settings["listen-address"] = schema.Setting{Type: "string", Default: json.RawMessage(`""`)}
		manifest.Settings["public-port"] = schema.Setting{Type: "integer", Default: json.RawMessage("0")}
		manifest.Provides = []schema.Provision{{Name: schema.IngressProvision}}
		manifest.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
	})))
	return m
}

func (m *mesh) build(module, host, path string) {
	m.Hold(reconciletest.Result(reconciletest.Manifest(module, host+path, func(manifest *schema.Manifest) {
		manifest.Resources[0].Routes = []schema.Route{{Host: host, Path: path, Port: m.appPort}}
	})))
}

// buildPreview records a branch's preview of shop, which has a default host name, as the catalogue and a builder would.
func (m *mesh) buildPreview(environment string) (module string) {
	module = "shop-" + environment
	m.Source(module, "1")
	must(m.Pool.Exec(m.T.Context(), `
SELECT catalogue.request_put_environment(id, 'previews', 'preview/*', NULL, 5, 60) FROM catalogue.repositories WHERE parent_id IS NULL`))
	must(m.Pool.Exec(m.T.Context(), `
SELECT catalogue.request_put_environment(parent_id, $1, $1, id, 5, 60) FROM catalogue.repositories WHERE environment = 'previews'`, environment))
	must(m.Pool.Exec(m.T.Context(), `
UPDATE catalogue.sources SET repository_id = (SELECT id FROM catalogue.repositories WHERE environment = $2) WHERE module = $1`, module, environment))
	m.Hold(reconciletest.Result(reconciletest.Manifest(module, "1", func(manifest *schema.Manifest) {
		manifest.Source.Environment, manifest.Resources[0].Routes = environment, []schema.Route{{Port: m.appPort}}
	})))
	return module
}

// remove does what mesh rm does, and then prunes.
func (m *mesh) remove(module string) {
	op := reconciletest.Do(m.Mesh, api.OperationRemove, api.RemoveIn{Module: module})
	m.await("the module is removed", func() bool {
		op = reconciletest.Do(m.Mesh, api.OperationWatch, api.OperationWatchIn{ID: op.ID, After: op.Revision})
		return op.Done()
	})
	if op.Error != nil {
		m.T.Fatal(op.Error)
	}
	m.await("its routes are gone", func() bool {
		return !slices.ContainsFunc(reconciletest.Do(m.Mesh, api.RouteList, api.None{}).Routes, func(r api.Route) bool { return r.Module == module })
	})
	m.prune()
}

func (m *mesh) prune() {
	m.Transact(func(tx pgx.Tx) error {
		_, err := m.Host.Context().Prune(m.T.Context(), tx, "ingress", extension.PruneLimits{Batch: 10})
		return err
	})
}

// wantNotInDatabase looks for a secret in every table, which includes events, the audit log, declarations and errors.
func (m *mesh) wantNotInDatabase(secret string) {
	m.T.Helper()
	rows := must(m.Pool.Query(m.T.Context(), `
SELECT tablename || query_to_xml(format('SELECT t::text FROM mesh.%I t', tablename), false, true, '')::text FROM pg_tables WHERE schemaname = 'mesh'`))
	for _, table := range must(pgx.CollectRows(rows, pgx.RowTo[string])) {
		if form := testenv.FindSecret(table, secret); form != "" {
			m.T.Errorf("table %.40q contains the secret (%s)", table, form)
		}
	}
}

func (m *mesh) assign(module string, nodes ...string) {
	m.T.Helper()
	for _, node := range nodes {
		reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{Module: module, Node: node})
	}
}

// deploy assigns a module to further nodes, releases it, and returns when mesh deploy would.
func (m *mesh) deploy(module string, nodes ...string) api.Release {
	m.T.Helper()
	m.assign(module, nodes...)
	return m.finish(reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: module}))
}

func (m *mesh) finish(r api.Release) api.Release {
	m.T.Helper()
	testenv.Eventually(m.T, testenv.Timeout, "the release finishes", func() bool {
		r = reconciletest.Do(m.Mesh, api.ReleaseWatch, api.ReleaseWatchIn{ID: r.ID, After: r.Revision})
		return r.Done()
	}, func() string { return fmt.Sprintf("%+v", r) })
	if r.State != api.ReleaseSucceeded {
		m.T.Fatalf("release = %+v, want it to succeed", r)
	}
	return r
}

func (m *mesh) await(description string, condition func() bool) {
	m.T.Helper()
	testenv.Eventually(m.T, testenv.Timeout, description, condition, func() string {
		return fmt.Sprintf("%+v", reconciletest.Do(m.Mesh, api.CertificateList, api.None{}))
	})
}

func (m *mesh) routeCA() *x509.Certificate {
	return must(pki.ParseCertificate([]byte(reconciletest.Do(m.Mesh, api.CertificateCA, api.None{}).PEM)))
}

// served requests host from every ingress, and returns the serial number of the certificate that they all present.
func (m *mesh) served(host string, root *x509.Certificate) (serial string, err error) {
	for _, n := range m.nodes {
		leaf, err := n.get(host, root)
		if err != nil {
			return "", fmt.Errorf("%s: %w", n.Name, err)
		}
		if serial != "" && serial != leaf.SerialNumber.String() {
			return "", fmt.Errorf("%s presents another certificate", n.Name)
		}
		serial = leaf.SerialNumber.String()
	}
	return serial, nil
}

func (m *mesh) mustServe(host string, root *x509.Certificate) (serial string) {
	m.T.Helper()
	serial, err := m.served(host, root)
	if err != nil {
		m.T.Fatal(err)
	}
	return serial
}

func (m *mesh) awaitNewCertificate(host string, root *x509.Certificate, old string) (serial string) {
	m.T.Helper()
	m.await("every ingress presents a new certificate", func() bool {
		serial, _ = m.served(host, root)
		return serial != "" && serial != old
	})
	return serial
}

// node is a fake host that applies every declaration at once.
type node struct {
	*reconciletest.Machine
	t           testing.TB
	client      control.Client
	http, https string

	mu          sync.Mutex
	declaration schema.Declaration
	version     int64
	dropTables  bool
	failing     int64 // the generation that the node reports as failed
}

func (m *mesh) startNode(name string) *node {
	n := &node{Machine: m.Machine(name), t: m.T, client: control.Client{Dir: m.T.TempDir()}}
	server := must(ingress.Start(m.T.Context(), ingress.Config{
		Dir: n.client.Dir, HTTP: "127.0.0.1:0", HTTPS: "127.0.0.1:0", AllowHTTP: true, Compress: true, Log: slog.New(slog.DiscardHandler),
		PassController: slices.Contains(m.passing, name),
	}))
	m.T.Cleanup(server.Shutdown)
	n.http, n.https = server.Addresses()
	n.Keys.Address = "127.0.0.1"
	reconciletest.Do(m.Mesh, api.NodeAdd, n.Keys)
	n.Connect()
	n.update(func() {})
	n.AwaitKnown()
	n.Listen(n.apply)

	verifier := command.Verifier{Node: name, Key: m.Config.DeclarationKey.Public().(ed25519.PublicKey)}
	conn := m.AdminConn()
	var consuming sync.WaitGroup
	m.T.Cleanup(consuming.Wait)
	consuming.Go(func() {
		_ = conn.Consume(m.T.Context(), bus.CommandQueue(name), 1, func(_ context.Context, d bus.Delivery) error {
			if order := must(verifier.Verify(d.Body)); order.Kind == command.IngressTable.Name {
				n.receiveTable(order)
			}
			return nil
		})
	})
	return n
}

func (n *node) check(err error) {
	if err != nil && n.t.Context().Err() == nil {
		n.t.Errorf("%s: %v", n.Name, err)
	}
}

// update changes the node's state and reports it.
func (n *node) update(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	n.Report(func(r *schema.Report) {
		r.Capabilities = []string{schema.CapabilityContainers}
		if n.declaration.Generation > 0 {
			reconciletest.Applied(r, n.declaration)
		}
		if n.declaration.Modules[schema.IngressModule] != "" {
			status := must(json.Marshal(schema.IngressStatus{Port: portOf(n.https), Table: n.version}))
			r.Inventory = map[string]json.RawMessage{schema.InventoryIngress: status}
		}
		if n.failing > 0 && n.failing == n.declaration.Generation {
			r.Applied = n.failing - 1
			reconciletest.Failed(r, api.NodeRolledBack, "shop/run", "unhealthy", schema.Fault{})
		}
	})
}

func (n *node) apply(d schema.Declaration) {
	n.update(func() {
		for _, r := range n.declaration.Resources {
			if !slices.ContainsFunc(d.Resources, func(kept schema.Resource) bool { return kept.ID == r.ID }) {
				n.check(n.client.Remove(n.t.Context(), r.ID))
			}
		}
		for _, r := range d.Resources {
			backend := control.Backend{ID: r.ID, Address: "127.0.0.1"}
			for _, route := range r.Routes {
				backend.Routes = append(backend.Routes, control.Route(route))
			}
			if len(backend.Routes) > 0 {
				n.check(n.client.Set(n.t.Context(), backend))
			}
		}
		n.declaration = d
	})
}

func (n *node) receiveTable(order command.Order) {
	var in command.IngressTableIn
	var table control.Table
	n.check(command.Decode(order.Payload, &in))
	n.check(json.Unmarshal(must(pki.Open(n.Sealing, in.Table)), &table))
	n.update(func() {
		if !n.dropTables && table.Version > n.version {
			n.check(n.client.SetTable(n.t.Context(), table))
			n.version = table.Version
		}
	})
}

func (n *node) runs(module string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.declaration.Modules[module] != ""
}

// get requests the application through this node's ingress, and returns the verified certificate.
// The host name may start with USER:PASSWORD@.
func (n *node) get(host string, root *x509.Certificate) (*x509.Certificate, error) {
	roots := x509.NewCertPool()
	roots.AddCert(root)
	client := http.Client{Timeout: testenv.Timeout, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots},
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", n.https) },
	}}
	response, err := client.Get("https://" + host)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); string(body) != "hello" {
		return nil, fmt.Errorf("response = %s %q, want hello", response.Status, body)
	}
	return response.TLS.PeerCertificates[0], nil
}
