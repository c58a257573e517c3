package bus

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mesh-control/mesh/internal/backoff"
)

// Delivery is a received message.
type Delivery struct {
	Queue         string
	Exchange      string
	Key           string // the message's main routing key, without any extra keys from RabbitMQ's CC header
	UserID        string // sender, verified by the broker; "" if the sender omitted it
	CorrelationID string
	ReplyTo       string
	Type          string
	MessageID     string
	Body          []byte
	Headers       map[string]any
	Timestamp     time.Time
	Redelivered   bool
	// Attempts is the number of earlier deliveries of this message that were not acknowledged.
	Attempts int64
}

// Requeue wraps a handler's error so that the message is redelivered. A queue with a delivery limit
// eventually dead-letters it.
func Requeue(err error) error { return &handlerError{err: err, requeue: true} }

// Reject wraps a handler's error so that the message is not redelivered. It is dead-lettered if the queue has
// a dead-letter exchange, and dropped otherwise.
func Reject(err error) error { return &handlerError{err: err} }

type handlerError struct {
	err     error
	requeue bool
}

func (e *handlerError) Error() string { return e.err.Error() }
func (e *handlerError) Unwrap() error { return e.err }

// subscription identifies one call to Consume.
type subscription struct {
	queue             string
	prefetch, workers int
	optional          bool // the connection is ready without it
}

// Consume calls handle for each message in the queue, one at a time, until ctx is done. prefetch limits the
// number of unacknowledged messages.
//
// A message is acknowledged when handle returns nil. Any error other than [Reject] requeues it after an
// exponential backoff, during which it occupies a prefetch slot. The handler's context is cancelled when the
// channel closes, because the broker then redelivers the message.
//
// Consume resubscribes with backoff after losing the connection, the queue or its read permission. It returns
// nil when ctx is done and ErrClosed when the Conn is closed.
func (c *Conn) Consume(ctx context.Context, queue string, prefetch int, handle func(context.Context, Delivery) error) error {
	return c.ConsumeConcurrently(ctx, queue, prefetch, 1, handle)
}

// ConsumeConcurrently is like [Conn.Consume], with several calls to handle at a time. The messages of one sender
// ([Delivery.UserID]) are still handled one at a time and in order.
func (c *Conn) ConsumeConcurrently(ctx context.Context, queue string, prefetch, workers int, handle func(context.Context, Delivery) error) error {
	return c.consume(ctx, &subscription{queue: queue, prefetch: prefetch, workers: workers}, handle)
}

// ConsumeOptional is like [Conn.Consume] with a prefetch of 1, for a queue that an older controller does not provide.
// [Conn.State] does not count it as waiting.
func (c *Conn) ConsumeOptional(ctx context.Context, queue string, handle func(context.Context, Delivery) error) error {
	return c.consume(ctx, &subscription{queue: queue, prefetch: 1, workers: 1, optional: true}, handle)
}

func (c *Conn) consume(ctx context.Context, sub *subscription, handle func(context.Context, Delivery) error) error {
	c.setSubscribed(sub, false)
	defer func() {
		c.mu.Lock()
		delete(c.subscriptions, sub)
		c.mu.Unlock()
	}()
	delay := firstBackoff
	throttle := logThrottle{}
	for {
		s, err := c.consuming.waitSession(ctx, false)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return fmt.Errorf("consume from queue %s: %w", sub.queue, err)
		}
		start := time.Now()
		err = c.runSubscription(ctx, s, sub, handle)
		c.setSubscribed(sub, false)
		if ctx.Err() != nil {
			return nil
		}
		if time.Since(start) > c.config.MaxBackoff {
			delay = firstBackoff
		}
		if cause := translateAMQPError(err); throttle.shouldLog(cause, time.Now()) {
			c.log.Warn("subscription ended", "queue", sub.queue, "error", cause, "retry", delay)
		}
		backoff.Sleep(ctx, delay)
		delay = min(2*delay, c.config.MaxBackoff)
		c.consuming.waitSessionReplaced(ctx, s)
	}
}

func (c *Conn) setSubscribed(sub *subscription, subscribed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscriptions[sub] = subscribed
	if subscribed && !slices.Contains(c.started, sub.queue) {
		c.started = append(c.started, sub.queue)
	}
}

// runSubscription consumes on one channel until it fails or ctx is done.
func (c *Conn) runSubscription(ctx context.Context, s *session, sub *subscription, handle func(context.Context, Delivery) error) error {
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.inFlight.Done()
	channel, err := s.conn.Channel()
	if err != nil {
		return err
	}
	defer channel.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	closed := channel.NotifyClose(make(chan *amqp.Error, 1))
	s.inFlight.Go(func() {
		if reason := <-closed; reason != nil {
			cancel(fmt.Errorf("the AMQP channel closed: %w", reason))
		} else {
			cancel(errors.New("the AMQP channel closed"))
		}
	})
	if err := channel.Qos(sub.prefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := channel.Consume(sub.queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	c.setSubscribed(sub, true)
	var workers sync.WaitGroup
	for _, share := range s.splitBySender(deliveries, sub) {
		workers.Go(func() { cancel(c.handleDeliveries(ctx, sub.queue, share, handle)) })
	}
	workers.Wait()
	return context.Cause(ctx)
}

// splitBySender distributes deliveries over one channel for each worker. The channels are closed when deliveries is.
func (s *session) splitBySender(deliveries <-chan amqp.Delivery, sub *subscription) []<-chan amqp.Delivery {
	if sub.workers <= 1 {
		return []<-chan amqp.Delivery{deliveries}
	}
	shares, readOnly := make([]chan amqp.Delivery, sub.workers), make([]<-chan amqp.Delivery, sub.workers)
	for i := range shares {
		shares[i] = make(chan amqp.Delivery, sub.prefetch) // the broker sends no more, so a slow or stopped worker blocks no other
		readOnly[i] = shares[i]
	}
	s.inFlight.Go(func() {
		for d := range deliveries {
			shares[crc32.ChecksumIEEE([]byte(d.UserId))%uint32(len(shares))] <- d
		}
		for _, share := range shares {
			close(share)
		}
	})
	return readOnly
}

// handleDeliveries handles and acknowledges messages one at a time, until the channel fails or ctx is done.
func (c *Conn) handleDeliveries(ctx context.Context, queue string, deliveries <-chan amqp.Delivery, handle func(context.Context, Delivery) error) error {
	var delayed delayedRequeues
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-delayed.nextDue():
			if err := delayed.requeueDueMessages(time.Now()); err != nil {
				return err
			}
		case d, open := <-deliveries:
			switch {
			case ctx.Err() != nil:
				return context.Cause(ctx)
			case !open:
				return errors.New("the broker cancelled the subscription")
			}
			message := newDelivery(queue, d)
			if requeue, err := c.ackOrReject(d, handle(ctx, message)); err != nil {
				return err
			} else if requeue {
				delayed.scheduleRequeue(d, time.Now().Add(c.requeueDelay(message.Attempts)))
			}
		}
	}
}

// ackOrReject acknowledges or rejects d according to err, the handler's result. If d should be requeued
// instead, ackOrReject returns true and leaves that to the caller.
func (c *Conn) ackOrReject(d amqp.Delivery, err error) (requeue bool, _ error) {
	if err == nil {
		return false, d.Ack(false)
	}
	requeue = true
	if v, ok := errors.AsType[*handlerError](err); ok {
		requeue = v.requeue
	}
	c.log.Warn("message handler failed", "key", d.RoutingKey, "message", d.MessageId, "correlation", d.CorrelationId,
		"requeue", requeue, "error", err)
	if requeue {
		return true, nil
	}
	return false, d.Reject(false)
}

// requeueDelay returns how long to hold a failed message before requeuing it. Without a delay, the broker
// would redeliver it within a millisecond, too soon for a failure such as a database outage to clear.
func (c *Conn) requeueDelay(attempts int64) time.Duration {
	return backoff.Exponential(firstBackoff, c.config.MaxBackoff, int(attempts))
}

// delayedRequeues holds messages that will be requeued after a backoff delay. It is not safe for concurrent
// use. If the AMQP channel closes during the delay, the broker requeues the messages itself.
type delayedRequeues struct {
	messages []delayedMessage
	timer    *time.Timer
}

type delayedMessage struct {
	delivery amqp.Delivery
	until    time.Time
}

func (h *delayedRequeues) scheduleRequeue(d amqp.Delivery, until time.Time) {
	h.messages = append(h.messages, delayedMessage{d, until})
	h.resetTimer()
}

// nextDue returns a channel that fires when the next message is due to be requeued, or nil if no message is
// waiting.
func (h *delayedRequeues) nextDue() <-chan time.Time {
	if h.timer == nil {
		return nil
	}
	return h.timer.C
}

func (h *delayedRequeues) requeueDueMessages(now time.Time) error {
	var pending []delayedMessage
	for _, m := range h.messages {
		if m.until.After(now) {
			pending = append(pending, m)
		} else if err := m.delivery.Reject(true); err != nil { // since RabbitMQ 4.3, a nack does not count as an attempt
			return err
		}
	}
	h.messages = pending
	h.resetTimer()
	return nil
}

// resetTimer sets the timer to fire when the next delayed message is due to be requeued.
func (h *delayedRequeues) resetTimer() {
	if h.timer != nil {
		h.timer.Stop()
		h.timer = nil
	}
	if len(h.messages) == 0 {
		return
	}
	first := slices.MinFunc(h.messages, func(a, b delayedMessage) int { return a.until.Compare(b.until) })
	h.timer = time.NewTimer(time.Until(first.until))
}

func newDelivery(queue string, d amqp.Delivery) Delivery {
	attempts, _ := d.Headers["x-delivery-count"].(int64)
	return Delivery{
		Queue: queue, Exchange: d.Exchange, Key: d.RoutingKey, UserID: d.UserId, CorrelationID: d.CorrelationId,
		ReplyTo: d.ReplyTo, Type: d.Type, MessageID: d.MessageId, Body: d.Body, Headers: d.Headers,
		Timestamp: d.Timestamp, Redelivered: d.Redelivered, Attempts: attempts,
	}
}
