// Package reconciletest runs a controller against PostgreSQL and a broker for tests. It fakes the
// catalogue by writing its tables, and fakes builders and hosts by sending their messages.
//
// Each test has its own database and an empty broker, so tests may run in parallel. The broker is RabbitMQ for benchmarks and
// for tests named TestLong… or TestSoak…. The others get one in the process, unless MESH_TEST_AS_INSTALLED is set.
package reconciletest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// databases provides pre-migrated databases, because migrating takes longer than many tests.
var databases = testenv.Migrated(func(ctx context.Context, pool *store.Pool) error {
	return errors.Join(catalogue.Migrate(ctx, pool), reconcile.Migrate(ctx, pool))
})

// placeholderRegistry is recorded for tests that need no running registry. Its port is invalid, so a request fails
// without reaching the network.
var placeholderRegistry = inventory.Registry{URL: "https://10.0.0.1:99999", CA: "-----BEGIN CERTIFICATE-----", Fingerprint: "sha256:aa"}

// Mesh is a test controller with its own database and broker. Its methods can be called while it runs.
type Mesh struct {
	*reconcile.Controller
	T      testing.TB
	Config reconcile.Config
	Broker testenv.BrokerInfo
	Pool   *store.Pool    // connects to the controller's database as its owner
	Logged testenv.Buffer // the controller's log output
	stop   func()
}

// New starts a controller that stops when the test ends. Each option can modify the default test
// configuration first.
func New(t testing.TB, options ...func(*reconcile.Config)) *Mesh {
	t.Helper()
	broker := testenv.ControllerBroker(t)
	m := &Mesh{T: t, Broker: broker, Config: reconcile.Config{
		Mesh: "lab", Version: "test", Database: databases.ControllerDatabase(t), DeclarationKey: Key(t),
		Broker:      bus.Config{URL: broker.URL, Fingerprints: []string{broker.Fingerprint}, Name: "controller"},
		Admin:       bus.Admin{URL: broker.AdminURL, User: broker.User, Password: broker.Password},
		RegistryKey: Key(t), Approvals: 1,
	}}
	for _, apply := range options {
		apply(&m.Config)
	}
	m.Start()
	m.Uses(placeholderRegistry)
	t.Cleanup(m.Stop)
	return m
}

// Uses records a registry in the controller's database, as the installer would.
func (m *Mesh) Uses(r inventory.Registry) {
	m.T.Helper()
	m.Transact(func(tx pgx.Tx) error { return inventory.PutRegistry(m.T.Context(), tx, r) })
}

// Key generates a signing key.
func Key(t testing.TB) ed25519.PrivateKey {
	t.Helper()
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// Start starts the controller and waits until it consumes build results.
func (m *Mesh) Start() {
	m.T.Helper()
	m.startController()
	m.AwaitReader(bus.BuildResults)
}

func (m *Mesh) startController() {
	m.T.Helper()
	log := slog.New(slog.NewTextHandler(io.MultiWriter(m.T.Output(), &m.Logged), &slog.HandlerOptions{Level: slog.LevelWarn}))
	var err error
	if m.Controller, err = reconcile.New(m.T.Context(), m.Config, log); err != nil {
		m.T.Fatal(err)
	}
	if err := m.Controller.Start(m.T.Context()); err != nil {
		m.T.Fatal(err)
	}
	if m.Pool, err = store.Open(m.T.Context(), m.Config.Database); err != nil {
		m.T.Fatal(err)
	}
	m.RecordCatalogueHeartbeat()
	m.stop = func() {
		ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
		defer cancel()
		if err := m.Host.Stop(ctx); err != nil {
			m.T.Error(err)
		}
		m.Close()
		m.Pool.Close()
	}
}

// Stop stops the controller. The database and queues remain, so [Mesh.Start] can restart it.
func (m *Mesh) Stop() {
	if m.stop != nil {
		m.stop()
		m.stop = nil
	}
}

// Post implements [api.Caller] by calling a method as an [Operator].
func (m *Mesh) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	return Operator{m.Host}.Post(ctx, path, body)
}

// Operator is an in-process [api.Caller] with all permissions.
type Operator struct{ Host *extension.Host }

// Post calls the controller API method at path in process, with a JSON body.
func (o Operator) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	return client{o.Host, extension.Caller{Name: "anna", Actions: []string{"mesh:*:*"}}}.Post(ctx, path, body)
}

type client struct {
	host   *extension.Host
	caller extension.Caller
}

func (c client) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	out, err := c.host.Invoke(ctx, c.caller, strings.TrimPrefix(path, "/api/mesh/"), body)
	if err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

// Do calls an API method and fails the test on error.
func Do[In, Out any](m *Mesh, c api.Call[In, Out], in In) Out {
	m.T.Helper()
	ctx, cancel := context.WithTimeout(m.T.Context(), testenv.Timeout)
	defer cancel()
	out, err := c.Do(ctx, m, in)
	if err != nil {
		m.T.Fatalf("%s/%s: %v", c.Group, c.Method, err)
	}
	return out
}

// Transact runs fn in a controller transaction and fails the test on error.
func (m *Mesh) Transact(fn func(tx pgx.Tx) error) {
	m.T.Helper()
	if err := m.Host.Context().Transact(m.T.Context(), fn); err != nil {
		m.T.Fatal(err)
	}
}

// Recompose schedules the nodes' declarations to be recomposed.
func (m *Mesh) Recompose(nodes ...string) {
	m.T.Helper()
	m.Transact(func(tx pgx.Tx) error { return m.scheduleRecompose(tx, nodes) })
}

func (m *Mesh) scheduleRecompose(tx pgx.Tx, nodes []string) error {
	for _, node := range nodes {
		if err := m.Host.Context().Desired.Invalidate(m.T.Context(), tx, node); err != nil {
			return err
		}
	}
	return nil
}

// TriggerReconciler makes a periodic reconciler due immediately.
func (m *Mesh) TriggerReconciler(kind, key string) {
	m.T.Helper()
	m.Transact(func(tx pgx.Tx) error { return m.Host.Context().Work.Enqueue(m.T.Context(), tx, kind, key, time.Time{}) })
}

// EnqueueCommand queues a command through the Commands interface that extensions use.
func (m *Mesh) EnqueueCommand(c extension.Command) (id string, err error) {
	err = m.Host.Context().Transact(m.T.Context(), func(tx pgx.Tx) error {
		id, err = m.Host.Context().Commands.Enqueue(m.T.Context(), tx, c)
		return err
	})
	return id, err
}

// Node returns a node's status.
func (m *Mesh) Node(name string) api.Node {
	m.T.Helper()
	return Do(m, api.NodeShow, api.NodeRef{Node: name}).Node
}

// AdminConn connects to the broker as its administrator.
func (m *Mesh) AdminConn() *bus.Conn {
	conn := bus.Dial(m.T.Context(), m.Config.Broker)
	m.T.Cleanup(conn.Close)
	return conn
}

// Dial creates a broker account for a node and connects with it.
func (m *Mesh) Dial(node string, account func(node, password string) bus.Account) *bus.Conn {
	m.T.Helper()
	created := account(node, rand.Text())
	return m.dialAs(created, bus.WithProtocol(created.Name))
}

func (m *Mesh) dialAs(created bus.Account, clientName string) *bus.Conn {
	m.T.Helper()
	if err := m.Config.Admin.PutAccount(m.T.Context(), created); err != nil {
		m.T.Fatal(err)
	}
	conn := bus.Dial(m.T.Context(), bus.Config{
		URL: "amqps://" + created.Name + ":" + created.Password + "@" + m.Broker.Host + "/", Fingerprints: []string{m.Broker.Fingerprint}, Name: clientName,
		Log: slog.New(slog.DiscardHandler),
	})
	m.T.Cleanup(conn.Close)
	return conn
}

// Publish sends a document as JSON, retrying until the controller has declared its queues. It may be called
// from any goroutine.
func (m *Mesh) Publish(conn *bus.Conn, message bus.Message, document any) {
	ctx, cancel := context.WithTimeout(m.T.Context(), testenv.Timeout)
	defer cancel()
	var err error
	if message.Body, err = json.Marshal(document); err != nil {
		m.T.Error(err)
		return
	}
	for {
		err := conn.Publish(ctx, message)
		switch {
		case err == nil, m.T.Context().Err() != nil:
			return
		case !errors.Is(err, bus.ErrUnrouted) && !errors.Is(err, bus.ErrNotFound):
			m.T.Errorf("publish %s: %v", message.Key, err)
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryInterval):
		}
	}
}

// consumeQueue reads a queue until the test ends.
func (m *Mesh) consumeQueue(conn *bus.Conn, queue string, handle func(bus.Delivery)) {
	ctx, cancel := context.WithCancel(m.T.Context())
	ended := make(chan struct{})
	m.T.Cleanup(func() { cancel(); <-ended })
	go func() {
		defer close(ended)
		_ = conn.Consume(ctx, queue, 1, func(_ context.Context, d bus.Delivery) error {
			handle(d)
			return nil
		})
	}()
}

// AwaitReader waits until a queue has a consumer.
func (m *Mesh) AwaitReader(queue string) {
	m.T.Helper()
	conn := bus.Dial(m.T.Context(), m.Config.Broker)
	defer conn.Close()
	Until(m.T, queue+" has a consumer", func() bool {
		state, err := conn.Inspect(m.T.Context(), queue)
		return err == nil && state.Consumers > 0
	})
}

// AwaitWork waits until the controller has done all work that is due. With kinds, it waits only for those reconcilers, but also for
// their retries and later work. An item stays queued while it runs.
func (m *Mesh) AwaitWork(kinds ...string) {
	m.T.Helper()
	var queued []string
	testenv.Eventually(m.T, testenv.Timeout, "the queued work is done", func() bool {
		err := m.Pool.QueryRow(m.T.Context(), `
SELECT ARRAY(SELECT concat_ws(' ', kind, key, last_error) FROM mesh.work WHERE coalesce(kind = ANY($1), due <= mesh.mesh_now()))`, kinds).Scan(&queued)
		if err != nil {
			m.T.Fatal(err)
		}
		return len(queued) == 0
	}, func() string { return strings.Join(queued, "\n") })
}

const retryInterval = 20 * time.Millisecond

// Until polls until condition is true, and fails the test on timeout.
func Until(t testing.TB, description string, condition func() bool) {
	t.Helper()
	testenv.Eventually(t, testenv.Timeout, description, condition)
}

// Digest returns the SHA-256 digest of text.
func Digest(text string) string { return schema.Digest([]byte(text)) }

// Hex40 derives a fake Git commit or tree ID from text.
func Hex40(text string) string { return strings.TrimPrefix(Digest(text), "sha256:")[:40] }
