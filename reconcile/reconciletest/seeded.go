package reconciletest

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// Seeded starts a controller whose database describes a running mesh of the given size, for tests and benchmarks
// of reads. It needs no broker and runs no reconcilers, so the mesh changes only through API calls.
//
// The modules are named by [SeededModule]. Each has three replicas on consecutive nodes, a route, a setting, three
// builds and three releases. See [SeededLive] for their states. One more module, the ingress, runs on every node.
func Seeded(t testing.TB, nodes, modules int, options ...func(*reconcile.Config)) *Mesh {
	t.Helper()
	return SeededWithReplicas(t, nodes, modules, seededReplicas, options...)
}

// SeededWithReplicas is like [Seeded], but the module [SeededRolledBack] has the given number of replicas.
func SeededWithReplicas(t testing.TB, nodes, modules, replicas int, options ...func(*reconcile.Config)) *Mesh {
	t.Helper()
	admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/connections" {
			http.NotFound(w, r)
			return
		}
		fmt.Fprint(w, "[]")
	}))
	t.Cleanup(admin.Close)
	m := &Mesh{T: t, Config: reconcile.Config{
		Mesh: "lab", Version: "test", Database: databases.Database(t), DeclarationKey: Key(t), RegistryKey: Key(t), Approvals: 1,
		Broker: bus.Config{URL: fmt.Sprintf("amqps://mesh:mesh@127.0.0.1:%d/", testenv.FreePort(t)), Fingerprints: []string{Digest("broker")}, Name: "controller"},
		Admin:  bus.Admin{URL: admin.URL, User: "mesh", Password: "mesh"},
		Roles:  []string{"api"}, // no reconciler has this role
	}}
	for _, apply := range options {
		apply(&m.Config)
	}
	m.startController()
	t.Cleanup(m.Stop)
	m.Uses(placeholderRegistry)
	newSeed(t, nodes, modules, replicas).load(m)
	m.DropQueuedWork()
	m.repeatReports()
	testenv.AwaitReadableEvents(t, m.Pool)
	return m
}

// StartReconcilers starts a second controller that runs the reconcilers of a [Seeded] mesh. Call it once the
// database is prepared, because reconcilers that ran earlier would race with the seeding.
func (m *Mesh) StartReconcilers() {
	m.T.Helper()
	second := &Mesh{T: m.T, Config: m.Config}
	second.Config.Roles = nil
	second.startController()
	m.T.Cleanup(second.Stop)
}

// SeededNode returns the name of the i-th node of a [Seeded] mesh, counting from 0.
func SeededNode(i int) string { return fmt.Sprintf("node-%04d", i) }

// SeededModule returns the name of the i-th module of a [Seeded] mesh, counting from 0.
func SeededModule(i int) string { return fmt.Sprintf("app-%04d", i) }

// DropQueuedWork empties the work queue. Call it after changing a [Seeded] mesh: plans wait for queued
// compositions, which nothing would run.
func (m *Mesh) DropQueuedWork() {
	m.T.Helper()
	if _, err := m.Pool.Exec(m.T.Context(), `DELETE FROM mesh.work`); err != nil {
		m.T.Fatal(err)
	}
}

// SplitDocuments derives the nodes' parts from their stored declarations. Call it after giving one of a [Seeded] mesh another hash.
func (m *Mesh) SplitDocuments() {
	m.T.Helper()
	m.Transact(func(tx pgx.Tx) error { return delivery.CatchUp(m.T.Context(), tx) })
}

// repeatReports renews every node's report at the interval of real hosts, until the test ends.
func (m *Mesh) repeatReports() {
	ctx, cancel := context.WithCancel(m.T.Context())
	ended := make(chan struct{})
	m.T.Cleanup(func() { cancel(); <-ended })
	renew := func() {
		_, err := m.Pool.Exec(ctx, `
UPDATE mesh.reports SET received_at = now(), sequence = sequence + 1, body = jsonb_set(body, '{agent,clock}', to_jsonb(now()))`)
		if err != nil && ctx.Err() == nil {
			m.T.Errorf("renew the nodes' reports: %v", err)
		}
	}
	renew()
	go func() {
		defer close(ended)
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(10 * time.Second):
				renew()
			}
		}
	}()
}

// As returns a client that calls the controller in process with the roles granted to an operator.
func (m *Mesh) As(operator string) api.Caller {
	return client{m.Host, extension.Caller{Name: operator}}
}

// CountQueries returns the number of SQL statements that fn causes with the context that it is given. To count an
// HTTP request, pass it to the handler directly with that context.
func CountQueries(ctx context.Context, fn func(context.Context)) int {
	ctx, count := store.CountQueries(ctx)
	fn(ctx)
	return int(count.Load())
}
