package bus_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m) }

const testTimeout = time.Minute

// nameCounter keeps node and client names unique across tests.
var nameCounter atomic.Int64

func uniqueName(prefix string) string { return fmt.Sprintf("%s-%d", prefix, nameCounter.Add(1)) }

func accountURL(t *testing.T, broker testenv.BrokerInfo, user, password string) string {
	t.Helper()
	return (&url.URL{Scheme: "amqps", User: url.UserPassword(user, password), Host: broker.Host, Path: "/"}).String()
}

// dial connects, and closes the connection after the test.
func dial(t *testing.T, broker testenv.BrokerInfo, address string) *bus.Conn {
	t.Helper()
	conn := bus.Dial(context.Background(), bus.Config{
		URL: address, Fingerprints: []string{broker.Fingerprint}, Name: t.Name(), MaxBackoff: time.Second,
	})
	t.Cleanup(conn.Close)
	if err := conn.WaitReady(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func timeoutContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	return ctx
}

// mesh is a broker with Mesh's queues and a controller connection.
type mesh struct {
	testenv.BrokerInfo
	admin      bus.Admin
	controller *bus.Conn
}

func newMesh(t *testing.T, broker testenv.BrokerInfo) mesh {
	t.Helper()
	admin := bus.Admin{URL: broker.AdminURL, User: broker.User, Password: broker.Password}
	if err := admin.PutAccount(timeoutContext(t), bus.ControllerAccount("controller's")); err != nil {
		t.Fatal(err)
	}
	controller := dial(t, broker, accountURL(t, broker, bus.ControllerName, "controller's"))
	must(t, bus.Declare(timeoutContext(t), controller, bus.MeshTopology()))
	return mesh{broker, admin, controller}
}

// sharedQueuesMu is locked exclusively by tests that read or count the shared broker's fixed queues.
var sharedQueuesMu sync.RWMutex

// meshOnSharedBroker returns a fixture on the broker that tests share. The calling test must use only its own
// queues.
func meshOnSharedBroker(t *testing.T) mesh {
	t.Helper()
	sharedQueuesMu.RLock()
	t.Cleanup(sharedQueuesMu.RUnlock)
	return newMesh(t, testenv.Broker(t))
}

// meshOnExclusiveBroker locks the shared broker for this test and purges its queues.
func meshOnExclusiveBroker(t *testing.T) mesh {
	t.Helper()
	sharedQueuesMu.Lock()
	t.Cleanup(sharedQueuesMu.Unlock)
	m := newMesh(t, testenv.Broker(t))
	cleaner := dialRaw(t, m, m.URL, m.User)
	channel, err := cleaner.conn.Channel()
	must(t, err)
	defer channel.Close()
	for _, q := range bus.MeshTopology().Queues {
		_, err := channel.QueuePurge(q.Name, false)
		must(t, err)
	}
	return m
}

// addNode creates a node's queues and its host and builder accounts, and returns its name.
func (m mesh) addNode(t *testing.T) string {
	t.Helper()
	node := uniqueName("node")
	must(t, bus.Declare(timeoutContext(t), m.controller, bus.NodeTopology(node)))
	must(t, m.admin.PutAccount(timeoutContext(t), bus.BuilderAccount(node, "builder's "+node)))
	must(t, m.admin.PutAccount(timeoutContext(t), bus.NodeAccount(node, "node's "+node)))
	return node
}

// disconnectBuilder deletes the account of a node's connected builder, which closes its connections.
func (m mesh) disconnectBuilder(t *testing.T, node string) {
	t.Helper()
	m.WaitForTracking(t, bus.BuilderName(node))
	must(t, m.admin.DeleteAccount(timeoutContext(t), bus.BuilderName(node)))
}

func (m mesh) builderURL(t *testing.T, node string) string {
	return accountURL(t, m.BrokerInfo, bus.BuilderName(node), "builder's "+node)
}

func (m mesh) nodeURL(t *testing.T, node string) string {
	return accountURL(t, m.BrokerInfo, bus.NodeName(node), "node's "+node)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// eventually polls until check returns nil. On timeout, it fails with the last error.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	ctx := timeoutContext(t)
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatal(err)
		case <-ticker.C:
		}
	}
}

// startConsumer consumes a queue in the background and sends the deliveries to the returned channel.
func startConsumer(t *testing.T, conn *bus.Conn, queue string) <-chan bus.Delivery {
	t.Helper()
	arrived := make(chan bus.Delivery, 1000)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- conn.Consume(ctx, queue, 10, func(_ context.Context, d bus.Delivery) error {
			arrived <- d
			return nil
		})
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("consume %s: %v", queue, err)
		}
	})
	return arrived
}

func mustReceive[T any](t *testing.T, c <-chan T) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-timeoutContext(t).Done():
		t.Fatal("timed out waiting to receive")
		panic("unreachable")
	}
}

func TestPublishDeliversOrReturnsError(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	node := m.addNode(t)
	arrived := startConsumer(t, m.controller, bus.CommandQueue(node))
	must(t, m.controller.Publish(timeoutContext(t), bus.Message{
		Exchange: bus.Orders, Key: bus.CommandQueue(node), CorrelationID: "c", Type: "restart", Body: []byte(`{"a":1}`),
		Headers: map[string]any{"x": "y"},
	}))
	d := mustReceive(t, arrived)
	if d.CorrelationID != "c" || d.Type != "restart" || string(d.Body) != `{"a":1}` || d.Headers["x"] != "y" ||
		d.UserID != bus.ControllerName || d.Exchange != bus.Orders || d.MessageID == "" {
		t.Errorf("delivery = %+v, want the published fields", d)
	}
	for _, c := range []struct {
		message bus.Message
		want    error
	}{
		{bus.Message{Exchange: bus.Orders, Key: "node.nobody.declare"}, bus.ErrUnrouted},
		{bus.Message{Exchange: "mesh.orders.none", Key: "x"}, bus.ErrRefused},
		{bus.Message{Exchange: bus.Orders, Key: "x", Body: make([]byte, bus.MaxBody+1)}, bus.ErrTooLarge},
	} {
		if err := m.controller.Publish(timeoutContext(t), c.message); !errors.Is(err, c.want) {
			t.Errorf("publish %q to %q: %v, want %v", c.message.Key, c.message.Exchange, err, c.want)
		}
	}
	// Publishing must still work after the failed publishes above.
	must(t, m.controller.Publish(timeoutContext(t), bus.Message{Exchange: bus.Orders, Key: bus.CommandQueue(node), Body: []byte("2")}))
	if d := mustReceive(t, arrived); string(d.Body) != "2" {
		t.Errorf("delivery = %+v, want body 2", d)
	}
}

// A full queue is the simplest cause of a nack. In a cluster, the cause can be the channel itself.
func TestPublishDiscardsAChannelAfterANack(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	queue := bus.CommandQueue(uniqueName("full"))
	must(t, bus.Declare(timeoutContext(t), m.controller, bus.Topology{Queues: []bus.Queue{{
		Name: queue, Bindings: []bus.Binding{{Exchange: bus.Orders, Key: queue}},
		Args: map[string]any{"x-max-length": int64(1), "x-overflow": "reject-publish"},
	}}}))
	conn := dial(t, m.BrokerInfo, accountURL(t, m.BrokerInfo, bus.ControllerName, "controller's"))
	message := bus.Message{Exchange: bus.Orders, Key: queue}
	eventually(t, func() error {
		if err := conn.Publish(timeoutContext(t), message); !errors.Is(err, bus.ErrNacked) {
			return fmt.Errorf("publish to a full queue: %w, want ErrNacked", err)
		}
		return nil
	})
	if count := conn.PublishingChannels(); count != 0 {
		t.Errorf("channels in the pool after a nack = %d, want 0", count)
	}
	startConsumer(t, conn, queue)
	eventually(t, func() error { return conn.Publish(timeoutContext(t), message) })
}

func TestDeclareQueueKeepsTheNewest(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	node := m.addNode(t)
	for i := range 3 {
		must(t, m.controller.Publish(timeoutContext(t), bus.Message{
			Exchange: bus.Orders, Key: bus.DeclareQueue(node), Body: fmt.Append(nil, i),
		}))
	}
	host := dial(t, m.BrokerInfo, m.nodeURL(t, node))
	if d := mustReceive(t, startConsumer(t, host, bus.DeclareQueue(node))); string(d.Body) != "2" {
		t.Errorf("the first declaration to arrive is %s, want the newest, 2", d.Body)
	}
}

func TestDialRejectsWrongFingerprint(t *testing.T) {
	t.Parallel()
	broker := testenv.Broker(t)
	conn := bus.Dial(t.Context(), bus.Config{
		URL: broker.URL, Fingerprints: []string{"sha256:" + strings.Repeat("0", 64)}, Name: t.Name(),
	})
	defer conn.Close()
	eventually(t, func() error {
		s := conn.State()
		if s.Publishing || s.Consuming {
			t.Fatal("connected to a broker with another fingerprint")
		}
		if !strings.Contains(s.LastError, "fingerprint") {
			return fmt.Errorf("state = %+v, want a fingerprint error", s)
		}
		return nil
	})
}

// After its broker password changes, as with `mesh builder issue`, a client reconnects with the new password
// without being restarted.
func TestLongReconnectUsesRenewedCredential(t *testing.T) {
	m := meshOnSharedBroker(t)
	broker := m.BrokerInfo
	node := uniqueName("renewed")
	if err := m.admin.PutAccount(t.Context(), bus.BuilderAccount(node, "first")); err != nil {
		t.Fatal(err)
	}
	var password atomic.Value
	var readSecond atomic.Bool // set once Reload has returned the second password
	password.Store("first")
	conn := bus.Dial(context.Background(), bus.Config{
		URL: accountURL(t, broker, bus.BuilderName(node), "first"), Fingerprints: []string{broker.Fingerprint}, Name: t.Name(), MaxBackoff: 100 * time.Millisecond,
		Reload: func() (schema.Credential, error) {
			now := password.Load().(string)
			readSecond.Store(now == "second")
			return schema.Credential{URL: accountURL(t, broker, bus.BuilderName(node), now), Fingerprint: broker.Fingerprint}, nil
		},
	})
	defer conn.Close()
	if err := conn.WaitReady(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	m.disconnectBuilder(t, node)
	if err := m.admin.PutAccount(t.Context(), bus.BuilderAccount(node, "second")); err != nil {
		t.Fatal(err)
	}
	password.Store("second")
	var err error
	ctx := timeoutContext(t)
	testenv.Eventually(t, testTimeout, "publishing works with the new password", func() bool {
		// No queue receives this message, so the broker may return ErrUnrouted. That counts as success,
		// because it shows that the connection works.
		err = conn.Publish(ctx, bus.Message{Exchange: bus.Answers, Key: bus.KeyBuildProgress("none"), CorrelationID: "none"})
		return readSecond.Load() && (err == nil || errors.Is(err, bus.ErrUnrouted))
	}, func() string { return fmt.Sprint(err) })
}

func TestConfigIsChecked(t *testing.T) {
	t.Parallel()
	good := bus.Config{URL: "amqps://u:secret@h:1/", Fingerprints: []string{"sha256:00"}}
	must(t, good.Check())
	for name, invalidate := range map[string]func(*bus.Config){
		"no TLS":         func(c *bus.Config) { c.URL = "amqp://u:secret@h:1/" },
		"no user":        func(c *bus.Config) { c.URL = "amqps://h:1/" },
		"no host":        func(c *bus.Config) { c.URL = "amqps://u:secret@/" },
		"no fingerprint": func(c *bus.Config) { c.Fingerprints = nil },
		"no URL":         func(c *bus.Config) { c.URL = "amqps://u:secret@h:x/" },
	} {
		bad := good
		invalidate(&bad)
		if err := bad.Check(); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: err = %v, want an error without the password", name, err)
		}
	}
}

func TestRequestIsDeadLetteredAfterDeliveryLimit(t *testing.T) {
	t.Parallel()
	m := meshOnExclusiveBroker(t)
	dead := startConsumer(t, m.controller, bus.BuildsDead)
	builder := dial(t, m.BrokerInfo, m.builderURL(t, m.addNode(t)))
	attempts := make(chan int64, 100)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- builder.Consume(ctx, bus.Builds, 1, func(_ context.Context, d bus.Delivery) error {
			attempts <- d.Attempts
			return bus.Requeue(errors.New("this one always fails"))
		})
	}()
	must(t, m.controller.Publish(timeoutContext(t), bus.Message{
		Exchange: bus.Orders, Key: bus.KeyBuildRequest, CorrelationID: "poison", Body: []byte("{}"),
	}))
	d := mustReceive(t, dead)
	if d.CorrelationID != "poison" || d.UserID != bus.ControllerName {
		t.Errorf("dead letter = %+v, want the controller's poison request", d)
	}
	cancel()
	must(t, <-done)
	if got := len(attempts); got != 1+bus.DeliveryLimit {
		t.Errorf("deliveries = %d, want 1 plus %d redeliveries", got, bus.DeliveryLimit)
	}
}

func TestConsumeConcurrentlyKeepsEachSendersOrder(t *testing.T) {
	t.Parallel()
	m := meshOnExclusiveBroker(t)
	const senders, messages = 8, 4
	for range senders {
		node := m.addNode(t)
		conn := dial(t, m.BrokerInfo, m.nodeURL(t, node))
		for i := range messages {
			must(t, conn.Publish(timeoutContext(t), bus.Message{Exchange: bus.Answers, Key: bus.KeyReport(node), Body: fmt.Append(nil, i)}))
		}
	}
	var calls atomic.Int64
	handled, secondCall := make(chan bus.Delivery, senders*messages), make(chan struct{})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() {
		done <- m.controller.ConsumeConcurrently(ctx, bus.Reports, senders*messages, 7, func(ctx context.Context, d bus.Delivery) error {
			switch calls.Add(1) {
			case 1: // returns only if another call runs meanwhile
				select {
				case <-secondCall:
				case <-ctx.Done():
				}
			case 2:
				close(secondCall)
			}
			handled <- d
			return nil
		})
	}()
	bySender := map[string]string{}
	for range senders * messages {
		d := mustReceive(t, handled)
		bySender[d.UserID] += string(d.Body)
	}
	for sender, order := range bySender {
		if order != "0123" {
			t.Errorf("the messages of %s were handled in the order %s, want 0123", sender, order)
		}
	}
	cancel()
	must(t, <-done)
}

// Without backoff, a database outage would redeliver each message a thousand times a second.
func TestConsumeRequeuesWithExponentialBackoff(t *testing.T) {
	t.Parallel()
	m := meshOnExclusiveBroker(t)
	dead := startConsumer(t, m.controller, bus.BuildsDead)
	// Queue both messages first, so that a slow publish cannot outlast the backoff.
	for _, id := range []string{"fails", "works"} {
		must(t, m.controller.Publish(timeoutContext(t), bus.Message{Exchange: bus.Orders, Key: bus.KeyBuildRequest, CorrelationID: id, Body: []byte("{}")}))
	}
	type arrival struct {
		id string
		at time.Time
	}
	arrivals := make(chan arrival, 100)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- m.controller.Consume(ctx, bus.Builds, 2, func(_ context.Context, d bus.Delivery) error {
			arrivals <- arrival{d.CorrelationID, time.Now()}
			if d.CorrelationID == "fails" {
				return errors.New("database is unreachable")
			}
			return nil
		})
	}()
	mustReceive(t, dead)
	cancel()
	must(t, <-done)
	close(arrivals)
	var failed []time.Time
	other := -1 // number of failed deliveries before the message "works" was handled
	for a := range arrivals {
		if a.id == "works" {
			other = len(failed)
			continue
		}
		failed = append(failed, a.at)
	}
	if other < 0 || other == len(failed) {
		t.Errorf("the other message was handled after %d of %d failed deliveries, want it handled during the backoff", other, len(failed))
	}
	for i, least := 1, 100*time.Millisecond; i < len(failed); i, least = i+1, 2*least {
		if gap := failed[i].Sub(failed[i-1]); gap < least {
			t.Errorf("delivery %d came %s after the one before, want at least %s", i+1, gap, least)
		}
	}
}

func TestRejectDeadLettersImmediately(t *testing.T) {
	t.Parallel()
	m := meshOnExclusiveBroker(t)
	dead := startConsumer(t, m.controller, bus.BuildsDead)
	var deliveries atomic.Int64
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- m.controller.Consume(ctx, bus.Builds, 1, func(context.Context, bus.Delivery) error {
			deliveries.Add(1)
			return bus.Reject(errors.New("not a job"))
		})
	}()
	must(t, m.controller.Publish(timeoutContext(t), bus.Message{Exchange: bus.Orders, Key: bus.KeyBuildRequest, CorrelationID: "bad"}))
	if d := mustReceive(t, dead); d.CorrelationID != "bad" || deliveries.Load() != 1 {
		t.Errorf("dead letter = %+v after %d deliveries, want the bad request after 1", d, deliveries.Load())
	}
	cancel()
	must(t, <-done)
}

func TestPutAndDeleteAccount(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	node := m.addNode(t)
	want := bus.BuilderAccount(node, "x")
	got, err := m.admin.Account(timeoutContext(t), want.Name)
	must(t, err)
	if got.Configure != want.Configure || got.Write != want.Write || got.Read != want.Read || len(got.Topics) != len(want.Topics) {
		t.Errorf("account is %+v, want %+v", got, want)
	}
	must(t, m.admin.DeleteAccount(timeoutContext(t), want.Name))
	must(t, m.admin.DeleteAccount(timeoutContext(t), want.Name))
	if _, err := m.admin.Account(timeoutContext(t), want.Name); !errors.Is(err, bus.ErrNotFound) {
		t.Errorf("after deletion: err = %v, want ErrNotFound", err)
	}
}

func TestListConnectionsShowsBothOfAClient(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	node := m.addNode(t)
	dial(t, m.BrokerInfo, m.builderURL(t, node))
	eventually(t, func() error {
		listed, err := m.admin.ListConnections(timeoutContext(t))
		if listed = slices.DeleteFunc(listed, func(c bus.Connection) bool { return c.User != bus.BuilderName(node) }); len(listed) != 2 {
			return errors.Join(err, fmt.Errorf("connections = %+v, want two", listed))
		}
		return nil
	})
}

func TestDeleteAccountClosesConnections(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	node := m.addNode(t)
	builder := dial(t, m.BrokerInfo, m.builderURL(t, node))
	m.disconnectBuilder(t, node)
	eventually(t, func() error {
		if s := builder.State(); s.Publishing || s.Consuming || s.LastError == "" {
			return fmt.Errorf("state = %+v, want disconnected with an error", s)
		}
		return nil
	})
	// Recreate the deleted account, as happens when a node rejoins the mesh. The client must then reconnect.
	must(t, m.admin.PutAccount(timeoutContext(t), bus.BuilderAccount(node, "builder's "+node)))
	must(t, builder.WaitReady(timeoutContext(t)))
}
