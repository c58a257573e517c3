package bus_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
)

// rawClient uses AMQP directly, to test the permissions that the broker itself enforces.
type rawClient struct {
	conn *amqp.Connection
	user string
}

func dialRaw(t *testing.T, m mesh, address, user string) rawClient {
	t.Helper()
	conn, err := amqp.DialConfig(address, amqp.Config{TLSClientConfig: clientTLS(m)})
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	return rawClient{conn, user}
}

func clientTLS(m mesh) *tls.Config { return pki.ClientConfig(m.Fingerprint) }

// wantRefused calls fn with a new AMQP channel, and fails the test unless the broker returns ACCESS_REFUSED.
func (i rawClient) wantRefused(t *testing.T, action string, fn func(*amqp.Channel) error) {
	t.Helper()
	channel, err := i.conn.Channel()
	must(t, err)
	defer channel.Close()
	err = fn(channel)
	var refusal *amqp.Error
	if !errors.As(err, &refusal) || refusal.Code != amqp.AccessRefused {
		t.Errorf("%s: %v, want ACCESS_REFUSED", action, err)
	}
}

// publish returns "confirmed", "returned", or the broker's reason for rejecting the message.
func (i rawClient) publish(t *testing.T, exchange, key string, headers amqp.Table) string {
	t.Helper()
	channel, err := i.conn.Channel()
	must(t, err)
	defer channel.Close()
	must(t, channel.Confirm(false))
	returned := channel.NotifyReturn(make(chan amqp.Return, 1))
	closed := channel.NotifyClose(make(chan *amqp.Error, 1))
	confirmed := channel.NotifyPublish(make(chan amqp.Confirmation, 1))
	must(t, channel.Publish(exchange, key, true, false, amqp.Publishing{Headers: headers, UserId: i.user, Body: []byte("forged")}))
	select {
	case refusal := <-closed:
		return refusal.Reason
	case c := <-confirmed:
		select {
		case _, open := <-returned: // a refusal closes all three Go channels
			if open {
				return "returned"
			}
		default:
		}
		if c.Ack {
			return "confirmed"
		}
		if refusal := <-closed; refusal != nil {
			return refusal.Reason
		}
		return "not confirmed"
	case <-time.After(testTimeout):
		t.Fatal("timed out waiting for the broker's response")
		return ""
	}
}

// wantEmptyQueues fails the test unless a node's queues are empty. The failure message mentions lastAction.
func (m mesh) wantEmptyQueues(t *testing.T, node, lastAction string) {
	t.Helper()
	for _, queue := range []string{bus.DeclareQueue(node), bus.CommandQueue(node)} {
		state, err := m.controller.Inspect(timeoutContext(t), queue)
		must(t, err)
		if state.Ready != 0 {
			t.Errorf("%s put %d messages into %s", lastAction, state.Ready, queue)
		}
	}
}

func TestBuilderAndHostHaveSeparateAccounts(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	node := m.addNode(t)
	builder, err := m.admin.Account(timeoutContext(t), "builder."+node)
	must(t, err)
	host, err := m.admin.Account(timeoutContext(t), "node."+node)
	must(t, err)
	if builder.PasswordHash == host.PasswordHash || builder.Read == host.Read || fmt.Sprint(builder.Topics) == fmt.Sprint(host.Topics) {
		t.Errorf("accounts share a password or permissions: %+v, %+v", builder, host)
	}
	for _, queue := range []string{bus.DeclareQueue(node), bus.CommandQueue(node)} {
		if regexp.MustCompile(builder.Read).MatchString(queue) || !regexp.MustCompile(host.Read).MatchString(queue) {
			t.Errorf("%s: builder reads %q, host reads %q; want only the host to match", queue, builder.Read, host.Read)
		}
	}
	// The host's password must not work for the builder's account, nor the reverse.
	for user, password := range map[string]string{
		bus.BuilderName(node): "node's " + node, bus.NodeName(node): "builder's " + node,
	} {
		conn, err := amqp.DialConfig(accountURL(t, m.BrokerInfo, user, password), amqp.Config{TLSClientConfig: clientTLS(m)})
		if err == nil {
			conn.Close()
			t.Errorf("%s logged in with the other account's password", user)
		}
	}
}

func TestBuilderCanReadOnlyBuildQueue(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	ownNode, otherNode := m.addNode(t), m.addNode(t)
	must(t, bus.Declare(timeoutContext(t), m.controller, bus.ReplyTopology(ownNode)))
	builder := dialRaw(t, m, m.builderURL(t, ownNode), bus.BuilderName(ownNode))
	for _, queue := range []string{
		bus.DeclareQueue(ownNode), bus.CommandQueue(ownNode), bus.DeclareQueue(otherNode), bus.CommandQueue(otherNode),
		bus.BuildsDead, bus.BuildResults, bus.Reports, bus.ReplyQueue(ownNode),
	} {
		builder.wantRefused(t, "consume "+queue, func(c *amqp.Channel) error {
			_, err := c.Consume(queue, "", false, false, false, false, nil)
			return err
		})
		builder.wantRefused(t, "get "+queue, func(c *amqp.Channel) error {
			_, _, err := c.Get(queue, false)
			return err
		})
		builder.wantRefused(t, "purge "+queue, func(c *amqp.Channel) error {
			_, err := c.QueuePurge(queue, false)
			return err
		})
	}
	// A builder is allowed to read the build queue.
	channel, err := builder.conn.Channel()
	must(t, err)
	defer channel.Close()
	if err := channel.Qos(1, 0, false); err != nil {
		t.Error(err)
	}
	if _, err := channel.Consume(bus.Builds, "", false, false, false, false, nil); err != nil {
		t.Errorf("consume %s: %v", bus.Builds, err)
	}
}

func TestBuilderCanPublishOnlyResultsAndProgress(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	node := m.addNode(t)
	builder := dialRaw(t, m, m.builderURL(t, node), bus.BuilderName(node))
	for _, c := range []struct{ exchange, key string }{
		{bus.Orders, bus.KeyBuildRequest}, {bus.Orders, bus.KeyBuildResult}, {bus.Orders, bus.DeclareQueue(node)},
		{"", bus.Builds}, {"amq.default", bus.Builds}, {"amq.topic", bus.KeyBuildResult}, {"amq.direct", "x"}, {"amq.fanout", ""},
		{bus.Answers, bus.KeyReport(node)}, {bus.Answers, bus.KeyBuildRequest}, {bus.Answers, "build.result.x"},
		{bus.Answers, "build.progress."}, {bus.Answers, "build.progress"}, {bus.Answers, "xbuild.result"}, {bus.Answers, ""},
	} {
		if outcome := builder.publish(t, c.exchange, c.key, nil); !strings.Contains(outcome, "ACCESS_REFUSED") &&
			!strings.Contains(outcome, "refused") {
			t.Errorf("publishing %q to %q: %s, want it refused", c.key, c.exchange, outcome)
		}
	}
	if outcome := builder.publish(t, bus.Answers, bus.KeyBuildResult, nil); outcome != "confirmed" {
		t.Errorf("publish result: %s, want confirmed", outcome)
	}
	if outcome := builder.publish(t, bus.Answers, bus.KeyBuildProgress("id"), nil); outcome != "returned" && outcome != "confirmed" {
		t.Errorf("publish progress: %s, want returned or confirmed", outcome)
	}
	// The broker rejects a message with another user's ID.
	forger := rawClient{builder.conn, bus.ControllerName}
	if outcome := forger.publish(t, bus.Answers, bus.KeyBuildResult, nil); !strings.Contains(outcome, "PRECONDITION_FAILED") {
		t.Errorf("publish with the controller's user ID: %s, want PRECONDITION_FAILED", outcome)
	}
}

func TestBuilderCannotReachNodeQueues(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	ownNode, otherNode := m.addNode(t), m.addNode(t)
	builder := dialRaw(t, m, m.builderURL(t, ownNode), bus.BuilderName(ownNode))
	for _, node := range []string{ownNode, otherNode} {
		for _, queue := range []string{bus.DeclareQueue(node), bus.CommandQueue(node)} {
			for _, exchange := range []string{"", "amq.default", bus.Orders, bus.Answers, "amq.topic", "amq.direct", "amq.headers"} {
				outcome := builder.publish(t, exchange, queue, nil)
				if outcome == "confirmed" {
					t.Errorf("publishing %s to %q was confirmed", queue, exchange)
				}
				m.wantEmptyQueues(t, node, fmt.Sprintf("publishing %s to %q", queue, exchange))
			}
			// A CC or BCC header adds routing keys, which older brokers do not check against topic permissions.
			for _, header := range []string{"CC", "BCC"} {
				action := header + " header with " + queue
				if outcome := builder.publish(t, bus.Answers, bus.KeyBuildResult, amqp.Table{header: []any{queue}}); outcome != "confirmed" && !refusedTopic(outcome) {
					t.Errorf("%s: %s, want it confirmed or its topic refused", action, outcome)
				}
				m.wantEmptyQueues(t, node, action)
			}
			builder.wantRefused(t, "declare "+queue, func(c *amqp.Channel) error {
				_, err := c.QueueDeclare(queue, true, false, false, false, nil)
				return err
			})
			builder.wantRefused(t, "bind "+queue, func(c *amqp.Channel) error {
				return c.QueueBind(queue, "#", bus.Answers, false, nil)
			})
			builder.wantRefused(t, "unbind "+queue, func(c *amqp.Channel) error {
				return c.QueueUnbind(queue, queue, bus.Orders, nil)
			})
			builder.wantRefused(t, "delete "+queue, func(c *amqp.Channel) error {
				_, err := c.QueueDelete(queue, false, false, false)
				return err
			})
		}
	}
	m.wantTopologyChangesRefused(t, builder)
	for _, node := range []string{ownNode, otherNode} {
		m.wantEmptyQueues(t, node, "the builder")
		must(t, m.controller.Publish(timeoutContext(t), bus.Message{Exchange: bus.Orders, Key: bus.DeclareQueue(node), Body: []byte("{}")}))
	}
}

// wantTopologyChangesRefused checks that a builder cannot create queues, exchanges or bindings, which could
// forward messages.
func (m mesh) wantTopologyChangesRefused(t *testing.T, builder rawClient) {
	t.Helper()
	mine := uniqueName("mine")
	builder.wantRefused(t, "declare a queue of its own", func(c *amqp.Channel) error {
		_, err := c.QueueDeclare(mine, true, false, false, false, nil)
		return err
	})
	builder.wantRefused(t, "declare a queue that dead-letters into orders", func(c *amqp.Channel) error {
		_, err := c.QueueDeclare(mine, false, true, true, false, amqp.Table{"x-dead-letter-exchange": bus.Orders, "x-message-ttl": int64(1)})
		return err
	})
	builder.wantRefused(t, "declare a server-named queue", func(c *amqp.Channel) error {
		_, err := c.QueueDeclare("", false, true, true, false, nil)
		return err
	})
	builder.wantRefused(t, "declare an exchange", func(c *amqp.Channel) error {
		return c.ExchangeDeclare(mine, "fanout", false, true, false, false, nil)
	})
	builder.wantRefused(t, "bind orders to answers", func(c *amqp.Channel) error {
		return c.ExchangeBind(bus.Orders, "#", bus.Answers, false, nil)
	})
	builder.wantRefused(t, "delete orders", func(c *amqp.Channel) error {
		return c.ExchangeDelete(bus.Orders, false, false)
	})
}

func TestHostIsLimitedToOwnQueuesAndReports(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	ownNode, otherNode := m.addNode(t), m.addNode(t)
	host := dialRaw(t, m, m.nodeURL(t, ownNode), bus.NodeName(ownNode))
	for _, queue := range []string{bus.DeclareQueue(otherNode), bus.CommandQueue(otherNode), bus.Builds, bus.BuildsDead, bus.Reports, bus.BuildResults} {
		host.wantRefused(t, "consume "+queue, func(c *amqp.Channel) error {
			_, err := c.Consume(queue, "", false, false, false, false, nil)
			return err
		})
	}
	for _, c := range []struct{ exchange, key string }{
		{bus.Answers, bus.KeyReport(otherNode)}, {bus.Answers, bus.KeyReport(ownNode + "x")}, {bus.Answers, bus.KeyBuildResult},
		{bus.Answers, bus.KeyBuildProgress("x")}, {bus.Orders, bus.DeclareQueue(ownNode)}, {bus.Orders, bus.KeyBuildRequest},
		{"", bus.CommandQueue(ownNode)}, {"amq.default", bus.DeclareQueue(otherNode)},
	} {
		if outcome := host.publish(t, c.exchange, c.key, nil); !strings.Contains(strings.ToLower(outcome), "refused") {
			t.Errorf("publishing %q to %q: %s, want it refused", c.key, c.exchange, outcome)
		}
	}
	for _, key := range []string{bus.KeyReport(ownNode), bus.KeyReport(ownNode) + ".command"} {
		if outcome := host.publish(t, bus.Answers, key, nil); outcome != "confirmed" {
			t.Errorf("publish %q: %s, want confirmed", key, outcome)
		}
	}
	// Permissions are regular expressions, so an unescaped name could match another node.
	if !strings.Contains(bus.NodeAccount("a.b", "x").Read, `a\.b`) {
		t.Error("a node's name is not escaped in its permissions")
	}
}

func refusedTopic(outcome string) bool { return strings.Contains(outcome, "access to topic") }

// On older brokers, CC and BCC headers let a sender bypass topic permissions, so consumers must detect and reject the
// forged messages. Newer brokers refuse them.
func TestForgedMessagesAreDetected(t *testing.T) {
	t.Parallel()
	m := meshOnExclusiveBroker(t)
	ownNode, otherNode := m.addNode(t), m.addNode(t)
	reports := startConsumer(t, m.controller, bus.Reports)
	builder := dialRaw(t, m, m.builderURL(t, ownNode), bus.BuilderName(ownNode))
	host := dialRaw(t, m, m.nodeURL(t, ownNode), bus.NodeName(ownNode))

	var forged *bus.ForgedError
	nameless := rawClient{host.conn, ""}
	if outcome := nameless.publish(t, bus.Answers, bus.KeyReport(ownNode), nil); outcome != "confirmed" {
		t.Fatal(outcome)
	}
	if _, _, err := mustReceive(t, reports).Reporter(); !errors.As(err, &forged) {
		t.Errorf("report without a user ID: err = %v, want a ForgedError", err)
	}
	if outcome := builder.publish(t, bus.Answers, bus.KeyBuildResult, amqp.Table{"CC": []any{bus.KeyReport(otherNode)}}); refusedTopic(outcome) {
		if outcome := host.publish(t, bus.Answers, bus.KeyReport(ownNode), amqp.Table{"BCC": []any{bus.KeyBuildResult}}); !refusedTopic(outcome) {
			t.Errorf("BCC header: %s, want it refused like the CC header", outcome)
		}
		return
	} else if outcome != "confirmed" {
		t.Fatal(outcome)
	}
	if node, _, err := mustReceive(t, reports).Reporter(); !errors.As(err, &forged) {
		t.Errorf("builder's message: Reporter() = %q, %v; want a ForgedError", node, err)
	}
	if outcome := host.publish(t, bus.Answers, bus.KeyReport(ownNode)+".x", amqp.Table{"CC": []any{bus.KeyReport(otherNode)}}); outcome != "confirmed" {
		t.Fatal(outcome)
	}
	if node, topic, err := mustReceive(t, reports).Reporter(); err != nil || node != ownNode || topic != "x" {
		t.Errorf("Reporter() = %q, %q, %v; want the sending node and topic x", node, topic, err)
	}
	results := startConsumer(t, m.controller, bus.BuildResults)
	mustReceive(t, results) // skip the builder's result from above
	if outcome := host.publish(t, bus.Answers, bus.KeyReport(ownNode), amqp.Table{"BCC": []any{bus.KeyBuildResult}}); outcome != "confirmed" {
		t.Fatal(outcome)
	}
	if node, err := mustReceive(t, results).Builder(); !errors.As(err, &forged) {
		t.Errorf("host's message: Builder() = %q, %v; want a ForgedError", node, err)
	}
}

func TestResultUsesMeshExchangeNotReplyTo(t *testing.T) {
	t.Parallel()
	m := meshOnExclusiveBroker(t)
	node := m.addNode(t)
	results := startConsumer(t, m.controller, bus.BuildResults)
	must(t, bus.Declare(timeoutContext(t), m.controller, bus.NodeTopology("elsewhere")))
	must(t, m.controller.Publish(timeoutContext(t), bus.Message{
		Exchange: bus.Orders, Key: bus.KeyBuildRequest, CorrelationID: "1", ReplyTo: bus.CommandQueue("elsewhere"),
	}))
	builder := dial(t, m.BrokerInfo, m.builderURL(t, node))
	startFakeBuilder(t, builder, "")
	d := mustReceive(t, results)
	if d.Exchange != "mesh" || d.Key != "build.result" || d.CorrelationID != "1" {
		t.Errorf("result = %+v, want exchange mesh, key build.result and correlation ID 1", d)
	}
	m.wantEmptyQueues(t, "elsewhere", "publishing the result")
	if from, err := d.Builder(); err != nil || from != node {
		t.Errorf("Builder() = %q, %v; want %q", from, err, node)
	}
}

// startFakeBuilder responds to each request with an optional progress message and a result that echoes the
// body.
func startFakeBuilder(t *testing.T, builder *bus.Conn, progress string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- builder.Consume(ctx, bus.Builds, 1, func(ctx context.Context, d bus.Delivery) error {
			if progress != "" {
				err := builder.Publish(ctx, bus.Message{
					Exchange: bus.Answers, Key: bus.KeyBuildProgress(d.CorrelationID), CorrelationID: d.CorrelationID, Body: []byte(progress),
				})
				if err != nil && !errors.Is(err, bus.ErrUnrouted) {
					return bus.Requeue(err)
				}
			}
			err := builder.Publish(ctx, bus.Message{
				Exchange: bus.Answers, Key: bus.KeyBuildResult, CorrelationID: d.CorrelationID, Body: d.Body,
			})
			if err != nil {
				return bus.Requeue(err)
			}
			return nil
		})
	}()
	t.Cleanup(func() {
		cancel()
		must(t, <-done)
	})
}

func TestRepliesDeliversProgressThenResult(t *testing.T) {
	t.Parallel()
	m := meshOnExclusiveBroker(t)
	client := uniqueName("asker")
	replies, err := bus.NewReplies(timeoutContext(t), m.controller, client, nil)
	must(t, err)
	startReplies(t, replies)
	answers, stop, err := replies.Subscribe(timeoutContext(t), "mine")
	must(t, err)
	startFakeBuilder(t, dial(t, m.BrokerInfo, m.builderURL(t, m.addNode(t))), "half way")
	for _, id := range []string{"other", "mine"} {
		must(t, m.controller.Publish(timeoutContext(t), bus.Message{Exchange: bus.Orders, Key: bus.KeyBuildRequest, CorrelationID: id, Body: []byte(id)}))
	}
	if d := mustReceive(t, answers); d.Key != bus.KeyBuildProgress("mine") || string(d.Body) != "half way" {
		t.Errorf("first delivery = %+v, want the requested build's progress", d)
	}
	if d := mustReceive(t, answers); d.Key != bus.KeyBuildResult || string(d.Body) != "mine" || d.Queue != "reply."+client || d.ReplyTo != "" {
		t.Errorf("second delivery = %+v, want the requested build's result", d)
	}
	must(t, stop(timeoutContext(t)))
	if d, open := <-answers; open {
		t.Errorf("unexpected delivery: %+v", d)
	}
}

func TestRepliesDropsOtherClientsResults(t *testing.T) {
	t.Parallel()
	m := meshOnExclusiveBroker(t)
	clients := []string{uniqueName("asker"), uniqueName("asker")}
	for _, client := range clients {
		must(t, bus.Declare(timeoutContext(t), m.controller, bus.ReplyTopology(client)))
	}
	// Every build result goes to every reply queue. Neither client is consuming yet, so each queue collects
	// both clients' results.
	startFakeBuilder(t, dial(t, m.BrokerInfo, m.builderURL(t, m.addNode(t))), "")
	for _, client := range clients {
		must(t, m.controller.Publish(timeoutContext(t), bus.Message{
			Exchange: bus.Orders, Key: bus.KeyBuildRequest, CorrelationID: "of " + client, Body: []byte(client),
		}))
	}
	for _, client := range clients {
		eventually(t, func() error {
			state, err := m.controller.Inspect(timeoutContext(t), bus.ReplyQueue(client))
			if err == nil && state.Ready != 2 {
				err = fmt.Errorf("reply queue of %s has %d results, want 2", client, state.Ready)
			}
			return err
		})
	}
	listeners := map[string]<-chan bus.Delivery{}
	for _, client := range clients {
		replies, err := bus.NewReplies(timeoutContext(t), m.controller, client, nil)
		must(t, err)
		answers, stop, err := replies.Subscribe(timeoutContext(t), "of "+client)
		must(t, err)
		defer stop(context.WithoutCancel(t.Context()))
		listeners[client] = answers
		startReplies(t, replies)
	}
	for client, answers := range listeners {
		if d := mustReceive(t, answers); string(d.Body) != client {
			t.Errorf("%s received the result for %s", client, d.Body)
		}
		eventually(t, func() error {
			info, err := m.admin.QueueInfo(timeoutContext(t), bus.ReplyQueue(client))
			if err == nil && info.Messages != 0 {
				err = fmt.Errorf("%d messages left", info.Messages)
			}
			return err
		})
		select {
		case d := <-answers:
			t.Errorf("%s also received the result for %s", client, d.Body)
		default:
		}
	}
}

func startReplies(t *testing.T, replies *bus.Replies) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- replies.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		must(t, <-done)
	})
}
