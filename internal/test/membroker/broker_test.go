package membroker_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// mesh is a broker with the queues of node n1, and the controller's connection.
type mesh struct {
	t          *testing.T
	broker     testenv.BrokerInfo
	admin      bus.Admin
	controller *bus.Conn
}

// onBothBrokers requires the same behaviour of this package and of RabbitMQ.
func onBothBrokers(t *testing.T, test func(t *testing.T, m mesh)) {
	for name, start := range map[string]func(testing.TB) testenv.BrokerInfo{"memory": testenv.MemoryBroker, "RabbitMQ": testenv.CleanBroker} {
		t.Run(name, func(t *testing.T) {
			m := mesh{t: t, broker: start(t)}
			m.admin = bus.Admin{URL: m.broker.AdminURL, User: m.broker.User, Password: m.broker.Password}
			m.controller = m.createAndDial(bus.ControllerAccount("secret"))
			m.must(bus.DeclareNode(t.Context(), m.controller, "n1"))
			test(t, m)
		})
	}
}

func (m mesh) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m mesh) createAndDial(account bus.Account) *bus.Conn {
	m.t.Helper()
	m.must(m.admin.PutAccount(m.t.Context(), account))
	return m.dial(account)
}

func (m mesh) dial(account bus.Account) *bus.Conn {
	conn := bus.Dial(m.t.Context(), bus.Config{
		URL: account.URL(m.broker.Host), Fingerprints: []string{m.broker.Fingerprint}, Name: account.Name, MaxBackoff: 100 * time.Millisecond,
	})
	m.t.Cleanup(conn.Close)
	return conn
}

func (m mesh) order(key, body string) {
	m.t.Helper()
	m.must(m.controller.Publish(m.t.Context(), bus.Message{Exchange: bus.Orders, Key: key, Body: []byte(body)}))
}

// consume passes each message to the returned channel, and then to respond.
func (m mesh) consume(conn *bus.Conn, queue string, respond func(context.Context) error) (_ <-chan bus.Delivery, stop func()) {
	received := make(chan bus.Delivery, 100)
	ctx, cancel := context.WithCancel(m.t.Context())
	var consuming sync.WaitGroup
	consuming.Go(func() {
		_ = conn.Consume(ctx, queue, 1, func(ctx context.Context, d bus.Delivery) error {
			received <- d
			return respond(ctx)
		})
	})
	m.t.Cleanup(consuming.Wait)
	return received, func() {
		cancel()
		consuming.Wait()
	}
}

func acknowledge(context.Context) error { return nil }

func (m mesh) next(received <-chan bus.Delivery) bus.Delivery {
	m.t.Helper()
	select {
	case d := <-received:
		return d
	case <-time.After(testenv.Timeout):
		m.t.Fatal("no message arrived")
		return bus.Delivery{}
	}
}

func (m mesh) awaitState(queue string, want bus.QueueState) {
	m.t.Helper()
	testenv.Eventually(m.t, testenv.Timeout, "the expected counts of "+queue, func() bool {
		state, err := m.controller.Inspect(m.t.Context(), queue)
		return err == nil && state == want
	})
}

func TestMessagesAreRoutedUnchanged(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, m mesh) {
		node := m.createAndDial(bus.NodeAccount("n1", "secret"))
		received, _ := m.consume(m.controller, bus.Reports, acknowledge)
		for key, size := range map[string]int{"report.n1": 0, "report.n1.a.b": 300_000} {
			body := bytes.Repeat([]byte("x"), size)
			m.must(node.Publish(t.Context(), bus.Message{
				Exchange: bus.Answers, Key: key, Body: body, CorrelationID: "c", Type: "t", Headers: map[string]any{"h": "v"},
			}))
			d := m.next(received)
			if !bytes.Equal(d.Body, body) {
				t.Errorf("body has %d bytes, want %d", len(d.Body), size)
			}
			got := []any{d.Exchange, d.Key, d.UserID, d.CorrelationID, d.Type, d.Headers["h"], d.Redelivered, d.Attempts}
			if want := []any{bus.Answers, key, "node.n1", "c", "t", "v", false, int64(0)}; !slices.Equal(got, want) {
				t.Errorf("delivery = %v, want %v", got, want)
			}
		}

		cancelled := bus.Binding{Exchange: bus.Answers, Key: bus.KeyBuildCancelled("b")}
		probe := bus.Message{Exchange: cancelled.Exchange, Key: cancelled.Key}
		m.must(m.controller.Bind(t.Context(), bus.BuildsCancelled, cancelled))
		m.must(m.controller.Publish(t.Context(), probe))
		m.must(m.controller.Unbind(t.Context(), bus.BuildsCancelled, cancelled))
		if err := m.controller.Publish(t.Context(), probe); !errors.Is(err, bus.ErrUnrouted) {
			t.Errorf("Publish without a binding = %v, want ErrUnrouted", err)
		}

		m.must(bus.Undeclare(t.Context(), m.controller, bus.NodeTopology("n1")))
		if _, err := m.controller.Inspect(t.Context(), bus.DeclareQueue("n1")); !errors.Is(err, bus.ErrNotFound) {
			t.Errorf("Inspect of a deleted queue = %v, want ErrNotFound", err)
		}
	})
}

func TestQueuesApplyTheirLimits(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, m mesh) {
		m.order(bus.DeclareQueue("n1"), "old")
		m.order(bus.DeclareQueue("n1"), "new")
		declarations, _ := m.consume(m.controller, bus.DeclareQueue("n1"), acknowledge)
		if d := m.next(declarations); string(d.Body) != "new" {
			t.Errorf("declaration = %q, want the newest", d.Body)
		}

		dead, _ := m.consume(m.controller, bus.BuildsDead, acknowledge)
		requests, _ := m.consume(m.controller, bus.Builds, func(context.Context) error { return errors.New("try again") })
		m.order(bus.KeyBuildRequest, "job")
		if d := m.next(dead); string(d.Body) != "job" || d.Key != bus.KeyBuildDead {
			t.Errorf("dead letter = %q with key %q, want the job with key %q", d.Body, d.Key, bus.KeyBuildDead)
		}
		var attempts []int64
		for len(requests) > 0 {
			attempts = append(attempts, (<-requests).Attempts)
		}
		if want := []int64{0, 1, 2, 3}; !slices.Equal(attempts, want) {
			t.Errorf("attempts = %v, want %v", attempts, want)
		}
	})
}

func TestUnacknowledgedMessageIsRedelivered(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, m mesh) {
		queue := bus.CommandQueue("n1")
		m.order(queue, "first")
		m.order(queue, "second")
		held, stop := m.consume(m.controller, queue, func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		})
		m.next(held)
		m.awaitState(queue, bus.QueueState{Ready: 1, Consumers: 1})
		stop()
		m.awaitState(queue, bus.QueueState{Ready: 2})
		received, _ := m.consume(m.controller, queue, acknowledge)
		redelivered := map[string]bool{}
		for range 2 {
			d := m.next(received)
			redelivered[string(d.Body)] = d.Redelivered
		}
		if !redelivered["first"] || len(redelivered) != 2 {
			t.Errorf("redelivered = %v, want both messages, and the first one marked", redelivered)
		}
	})
}

func TestAccountsLimitTheirClients(t *testing.T) {
	onBothBrokers(t, func(t *testing.T, m mesh) {
		account := bus.NodeAccount("n1", "secret")
		node := m.createAndDial(account)
		for name, err := range map[string]error{
			"another node's report": node.Publish(t.Context(), bus.Message{Exchange: bus.Answers, Key: bus.KeyReport("n2")}),
			"an order":              node.Publish(t.Context(), bus.Message{Exchange: bus.Orders, Key: bus.KeyBuildRequest}),
			"a declaration":         bus.Declare(t.Context(), node, bus.NodeTopology("n2")),
			"a binding":             node.Bind(t.Context(), bus.CommandQueue("n1"), bus.Binding{Exchange: bus.Orders, Key: "#"}),
			"the management API":    bus.Admin{URL: m.broker.AdminURL, User: account.Name, Password: account.Password}.DeleteAccount(t.Context(), "x"),
		} {
			if !errors.Is(err, bus.ErrRefused) {
				t.Errorf("%s: err = %v, want ErrRefused", name, err)
			}
		}
		info, err := m.admin.Account(t.Context(), account.Name)
		m.must(err)
		if info.Read != account.Read || len(info.Topics) != len(account.Topics) {
			t.Errorf("account = %+v, want the permissions of %+v", info, account)
		}

		m.broker.WaitForTracking(t, account.Name)
		wrongPassword := m.dial(bus.ControllerAccount("wrong"))
		m.must(m.admin.DeleteAccount(t.Context(), account.Name))
		for name, conn := range map[string]*bus.Conn{"a deleted account": node, "a wrong password": wrongPassword} {
			testenv.Eventually(t, testenv.Timeout, name+" is refused", func() bool { return errors.Is(conn.State().Cause, bus.ErrRefused) })
		}
	})
}
