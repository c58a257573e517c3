package bus

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mesh-control/mesh/internal/backoff"
)

// Names of the two RabbitMQ exchanges that Mesh uses. Both are topic exchanges.
const (
	Orders  = "mesh.orders" // only the controller publishes to this exchange
	Answers = "mesh"        // builders and hosts publish to this exchange
)

// Queues shared by the whole mesh.
const (
	Builds          = "builds"           // read by every builder
	BuildsDead      = "builds.dead"      // dead-letter queue for build requests that failed too often; read by the controller
	BuildsCancelled = "builds.cancelled" // has no consumer; its bindings record which builds are cancelled (see KeyBuildCancelled)
	BuildResults    = "build-results"    // read by the controller
	Reports         = "reports"          // status reports from hosts; read by the controller
)

// Inspections is the queue of projects for any builder to read, and its routing key on the [Orders] exchange. It is separate
// from [Builds], so that an operator does not wait for a build to end. The name is one that a controller's account from an
// earlier release may declare.
const Inspections = "node.any.inspect"

// Fixed routing keys.
const (
	KeyBuildRequest = "build.request" // routing key on the Orders exchange
	KeyBuildDead    = "build.dead"    // routing key on the Orders exchange, set by the broker when it dead-letters a request
	KeyBuildResult  = "build.result"  // routing key on the Answers exchange
)

// DeliveryLimit is the number of redeliveries after which a build request moves to BuildsDead.
const DeliveryLimit = 3

// ReplyExpiry is how long a reply queue survives without a consumer.
const ReplyExpiry = 10 * time.Minute

// KeyBuildProgress returns the routing key for a build's progress messages on the [Answers] exchange.
func KeyBuildProgress(id string) string { return "build.progress." + id }

// KeyBuildCancelled returns the routing key that signals the cancellation of a build.
//
// The signal is a binding, not a message, because builders may read only their jobs. To cancel a build,
// the controller binds the [BuildsCancelled] queue to this key on the [Answers] exchange. To check for that
// binding, the builder publishes to the key. If publishing succeeds, the build is cancelled. If it returns
// [ErrUnrouted], the build is not cancelled.
func KeyBuildCancelled(id string) string { return KeyBuildProgress(id) + ".cancelled" }

// KeyReport returns the routing key for a node's reports on the [Answers] exchange.
func KeyReport(node string) string { return "report." + node }

// DeclareQueue returns the name of a node's declaration queue, which is also its routing key on the [Orders]
// exchange.
func DeclareQueue(node string) string { return "node." + node + ".declare" }

// CommandQueue returns the name of a node's command queue, which is also its routing key on the [Orders]
// exchange.
func CommandQueue(node string) string { return "node." + node + ".command" }

// ReplyQueue returns the name of a client's reply queue.
func ReplyQueue(client string) string { return "reply." + client }

// ControllerQueues returns the queues that a controller consumes. client is the controller's ID.
func ControllerQueues(client string) []string {
	return []string{Reports, BuildResults, BuildsDead, ReplyQueue(client)}
}

// Topology is a set of exchanges and queues. It is safe to declare the same topology repeatedly.
type Topology struct {
	Exchanges []string
	Queues    []Queue
}

// Queue is a durable quorum queue with its bindings.
type Queue struct {
	Name     string
	Bindings []Binding
	Args     map[string]any // queue arguments; x-queue-type is added automatically
}

// Binding routes an exchange's messages to a queue. Key may be a pattern.
type Binding struct{ Exchange, Key string }

// MeshTopology returns the exchanges and the shared queues.
func MeshTopology() Topology {
	return Topology{
		Exchanges: []string{Orders, Answers},
		Queues: []Queue{
			{Name: BuildsDead, Bindings: []Binding{{Orders, KeyBuildDead}}},
			{Name: Builds, Bindings: []Binding{{Orders, KeyBuildRequest}}, Args: map[string]any{
				"x-delivery-limit":          int64(DeliveryLimit),
				"x-dead-letter-exchange":    Orders,
				"x-dead-letter-routing-key": KeyBuildDead,
				// When dead-lettering a build request, keep it in this queue until the dead-letter queue
				// confirms receipt.
				"x-dead-letter-strategy": "at-least-once",
				"x-overflow":             "reject-publish",
			}},
			// This queue's bindings act as the set of cancelled builds. Cancelling a build binds its routing
			// key to the queue. A builder checks a build by publishing a test message with that key: if the
			// broker can route the message, the build is cancelled. Nobody reads the test messages, so the
			// queue discards them.
			{Name: BuildsCancelled, Args: map[string]any{"x-max-length": int64(1), "x-overflow": "drop-head"}},
			{Name: Inspections, Bindings: []Binding{{Orders, Inspections}}},
			{Name: BuildResults, Bindings: []Binding{{Answers, KeyBuildResult}}},
			{Name: Reports, Bindings: []Binding{{Answers, "report.#"}}},
		},
	}
}

// NodeTopology returns a node's queues. The declaration queue retains only the newest message.
func NodeTopology(node string) Topology {
	return Topology{Queues: []Queue{
		{Name: DeclareQueue(node), Bindings: []Binding{{Orders, DeclareQueue(node)}}, Args: map[string]any{
			"x-max-length": int64(1), "x-overflow": "drop-head",
		}},
		{Name: CommandQueue(node), Bindings: []Binding{{Orders, CommandQueue(node)}}},
	}}
}

// ReplyTopology returns the queue on which a client receives build results. To receive a build's progress
// messages there too, call [Conn.Bind]. The queue expires after a period without use, because RabbitMQ cannot
// delete a quorum queue automatically when its client disconnects.
func ReplyTopology(client string) Topology {
	return Topology{Queues: []Queue{{
		Name: ReplyQueue(client), Bindings: []Binding{{Answers, KeyBuildResult}},
		Args: map[string]any{"x-expires": ReplyExpiry.Milliseconds()},
	}}}
}

// Declare creates t's exchanges, queues and bindings on the broker, and does so again after every reconnect.
func Declare(ctx context.Context, c *Conn, t Topology) error {
	if err := c.retryOnChannel(ctx, t.declareExchangesAndQueues); err != nil {
		return fmt.Errorf("declare queues: %w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.untrackTopology(t)
	c.topologies = append(c.topologies, t)
	return nil
}

// DeclareWithRetry declares each topology in order, and retries after any error. It is for background work
// that cannot start without its queues. It returns false if ctx is done or c is closed first.
func DeclareWithRetry(ctx context.Context, c *Conn, topologies ...Topology) bool {
	throttle := logThrottle{}
	policy := backoff.Policy{
		Delay: firstBackoff, MaxDelay: c.config.MaxBackoff,
		Retryable: func(err error) bool { return !errors.Is(err, ErrClosed) },
		OnRetry: func(err error, delay time.Duration) {
			if throttle.shouldLog(err, time.Now()) {
				c.log.Error("failed to declare queues", "error", err, "retry", delay)
			}
		},
	}
	for _, t := range topologies {
		if backoff.Retry(ctx, policy, func() error { return Declare(ctx, c, t) }) != nil {
			return false
		}
	}
	return true
}

// DeclareShared waits until [MeshTopology] has been declared on c. Only the first caller declares it; if that caller
// gives up, the next one takes over. It returns false if ctx is done or c is closed first.
func DeclareShared(ctx context.Context, c *Conn) bool {
	select {
	case c.declaringShared <- struct{}{}:
		defer func() { <-c.declaringShared }()
	case <-ctx.Done():
		return false
	}
	if !c.sharedDeclared {
		c.sharedDeclared = DeclareWithRetry(ctx, c, MeshTopology())
	}
	return c.sharedDeclared
}

// DeclareNode declares a node's queues. It first declares the shared exchanges and queues, in case the broker
// has lost its data.
func DeclareNode(ctx context.Context, c *Conn, node string) error {
	if err := Declare(ctx, c, MeshTopology()); err != nil {
		return err
	}
	return Declare(ctx, c, NodeTopology(node))
}

// Undeclare deletes a topology's queues and their messages, but not its exchanges.
func Undeclare(ctx context.Context, c *Conn, t Topology) error {
	c.mu.Lock()
	c.untrackTopology(t)
	c.mu.Unlock()
	for _, q := range t.Queues {
		err := c.retryOnChannel(ctx, func(channel *amqp.Channel) error {
			_, err := channel.QueueDelete(q.Name, false, false, false)
			return err
		})
		if err != nil {
			return fmt.Errorf("delete queue %s: %w", q.Name, err)
		}
	}
	return nil
}

// untrackTopology removes t from the topologies that are declared again after each reconnect. Topologies are
// compared by their queue names. The caller must hold c.mu.
func (c *Conn) untrackTopology(t Topology) {
	names := func(t Topology) []string {
		var names []string
		for _, q := range t.Queues {
			names = append(names, q.Name)
		}
		return names
	}
	c.topologies = slices.DeleteFunc(c.topologies, func(other Topology) bool {
		return slices.Equal(names(other), names(t))
	})
}

// redeclareTopologies repeats the earlier Declare calls after a reconnect, in case the broker lost the
// exchanges and queues. It runs for both the publishing and the consuming connection, since either may
// reconnect first.
func (c *Conn) redeclareTopologies(ctx context.Context, s *session) error {
	c.mu.Lock()
	topologies := slices.Clone(c.topologies)
	c.mu.Unlock()
	// Declare the topologies that contain exchanges first, because a queue can be bound only to an existing
	// exchange. The order of c.topologies does not guarantee this: declaring a topology again moves it to the
	// end.
	slices.SortStableFunc(topologies, func(a, b Topology) int { return len(b.Exchanges) - len(a.Exchanges) })
	for _, t := range topologies {
		if err := s.withChannel(ctx, t.declareExchangesAndQueues); err != nil {
			return fmt.Errorf("redeclare queues after reconnecting: %w", translateAMQPError(err))
		}
	}
	return nil
}

func (t Topology) declareExchangesAndQueues(channel *amqp.Channel) error {
	for _, name := range t.Exchanges {
		if err := channel.ExchangeDeclare(name, amqp.ExchangeTopic, true, false, false, false, nil); err != nil {
			return fmt.Errorf("declare exchange %s: %w", name, err)
		}
	}
	for _, q := range t.Queues {
		args := amqp.Table{"x-queue-type": "quorum"}
		maps.Copy(args, q.Args)
		if _, err := channel.QueueDeclare(q.Name, true, false, false, false, args); err != nil {
			return fmt.Errorf("declare queue %s: %w", q.Name, err)
		}
		for _, b := range q.Bindings {
			if err := channel.QueueBind(q.Name, b.Key, b.Exchange, false, nil); err != nil {
				return fmt.Errorf("bind queue %s to routing key %s: %w", q.Name, b.Key, err)
			}
		}
	}
	return nil
}

// Bind binds a queue to an exchange and routing key. The binding is not recreated on reconnect, so the caller
// must call Bind again if the broker loses its data.
func (c *Conn) Bind(ctx context.Context, queue string, b Binding) error {
	err := c.retryOnChannel(ctx, func(channel *amqp.Channel) error {
		return channel.QueueBind(queue, b.Key, b.Exchange, false, nil)
	})
	if err != nil {
		return fmt.Errorf("bind queue %s to routing key %s: %w", queue, b.Key, err)
	}
	return nil
}

// Unbind removes a binding added by Bind.
func (c *Conn) Unbind(ctx context.Context, queue string, b Binding) error {
	err := c.retryOnChannel(ctx, func(channel *amqp.Channel) error {
		return channel.QueueUnbind(queue, b.Key, b.Exchange, nil)
	})
	if err != nil {
		return fmt.Errorf("unbind queue %s from routing key %s: %w", queue, b.Key, err)
	}
	return nil
}

// QueueState holds a queue's current counts.
type QueueState struct {
	Ready     int // messages awaiting delivery; excludes unacknowledged ones
	Consumers int
}

// Inspect returns a queue's current state, or ErrNotFound.
func (c *Conn) Inspect(ctx context.Context, queue string) (QueueState, error) {
	var state QueueState
	err := c.retryOnChannel(ctx, func(channel *amqp.Channel) error {
		q, err := channel.QueueDeclarePassive(queue, true, false, false, false, nil)
		if err != nil {
			return err
		}
		state = QueueState{Ready: q.Messages, Consumers: q.Consumers}
		return nil
	})
	if err != nil {
		return QueueState{}, fmt.Errorf("inspect queue %s: %w", queue, err)
	}
	return state, nil
}

// retryOnChannel calls work with an AMQP channel, retrying unless the error is permanent. work must be
// idempotent.
//
// It uses the consuming connection, because the broker blocks the publishing connection during a memory or
// disk alarm.
func (c *Conn) retryOnChannel(ctx context.Context, work func(*amqp.Channel) error) error {
	return c.consuming.withRetry(ctx, false, func(s *session) error { return s.withChannel(ctx, work) })
}
