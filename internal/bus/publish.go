package bus

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Message is a message to publish. Its Body is JSON.
type Message struct {
	Exchange      string
	Key           string
	CorrelationID string
	ReplyTo       string
	Type          string
	MessageID     string // generated if empty
	Body          []byte
	Headers       map[string]any
}

// Publish sends a message and waits until the broker has confirmed it and routed it to a queue. It sends nothing
// if ctx is already done.
//
// After a lost connection, Publish retries until ctx is done. If ctx ends first, the message may or may not
// have been delivered. ErrUnrouted, ErrRefused, ErrNotFound, ErrNacked, ErrTooLarge and ErrClosed are not
// retried.
func (c *Conn) Publish(ctx context.Context, m Message) error {
	return c.PublishChecked(ctx, m, func() error { return nil })
}

// PublishChecked is like [Conn.Publish] for a message that can become obsolete while it waits for the broker. It calls
// check immediately before each attempt to send. If check fails, it sends nothing more and returns that error.
func (c *Conn) PublishChecked(ctx context.Context, m Message, check func() error) error {
	if len(m.Body) > MaxBody {
		return fmt.Errorf("publish to exchange %s with routing key %s: %w: %d bytes, %d allowed", m.Exchange, m.Key, ErrTooLarge, len(m.Body), MaxBody)
	}
	if m.MessageID == "" {
		m.MessageID = rand.Text()
	}
	publishing := amqp.Publishing{
		Headers: amqp.Table(m.Headers), ContentType: "application/json", DeliveryMode: amqp.Persistent,
		CorrelationId: m.CorrelationID, ReplyTo: m.ReplyTo, MessageId: m.MessageID, Type: m.Type,
		Timestamp: time.Now(), UserId: c.user, AppId: c.config.Name, Body: m.Body,
	}
	var checkErr error
	err := c.publishing.withRetry(ctx, true, func(s *session) error {
		if checkErr = check(); checkErr != nil {
			return nil //nolint:nilerr // ends the retries; checkErr is returned below
		}
		return s.publish(ctx, m.Exchange, m.Key, publishing)
	})
	if err != nil {
		return fmt.Errorf("publish to exchange %s with routing key %s: %w", m.Exchange, m.Key, err)
	}
	return checkErr
}

// publisher is an AMQP channel that sends one message at a time. That way, when the broker reports an
// unroutable message, the report always refers to the message just sent.
type publisher struct {
	channel  *amqp.Channel
	returned chan amqp.Return
	closed   chan *amqp.Error
}

// publish sends a message on an AMQP channel taken from the pool. If ctx is done first, publish returns, but
// the send continues in the background and keeps the channel until it finishes.
func (s *session) publish(ctx context.Context, exchange, key string, message amqp.Publishing) error {
	if ctx.Err() != nil { // the select below could still pick a free slot
		return context.Cause(ctx)
	}
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.inFlight.Done()
	select {
	case s.publishers.inUse <- struct{}{}:
	case <-s.done:
		return s.closeReason()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	result := make(chan error, 1)
	s.inFlight.Go(func() {
		slot := s.publishers.take(key)
		var err error
		if slot.publisher == nil || slot.channel.IsClosed() {
			slot.publisher, err = newPublisher(s.conn)
		}
		if err == nil {
			err = slot.send(exchange, key, message)
		}
		used := slot.publisher
		nacked := errors.Is(err, ErrNacked)
		if nacked {
			// A channel keeps the leader that a quorum queue had at its first message. If that node was lost just then,
			// RabbitMQ 3.10 rejects every message of the channel until it returns.
			slot.publisher = nil
		}
		s.publishers.release(slot)
		result <- err
		if nacked {
			_ = used.channel.Close() // a failure ends the connection, which the next call reports
		}
	})
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func newPublisher(conn *amqp.Connection) (*publisher, error) {
	channel, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	p := &publisher{
		channel:  channel,
		returned: channel.NotifyReturn(make(chan amqp.Return, 1)),
		closed:   channel.NotifyClose(make(chan *amqp.Error, 1)),
	}
	if err := channel.Confirm(false); err != nil {
		return nil, err
	}
	return p, nil
}

// send publishes a message and waits for the confirmation. The broker sends an unroutable message back before
// confirming it, so p.returned can be checked afterwards without blocking.
func (p *publisher) send(exchange, key string, message amqp.Publishing) error {
	confirmation, err := p.channel.PublishWithDeferredConfirm(exchange, key, true, false, message)
	if err != nil {
		return err
	}
	if !confirmation.Wait() {
		if p.channel.IsClosed() {
			if reason := <-p.closed; reason != nil {
				return reason
			}
			return errors.New("the connection was lost before the message was confirmed by the broker")
		}
		return ErrNacked
	}
	select {
	case r, open := <-p.returned:
		if open {
			return fmt.Errorf("%w: %s", ErrUnrouted, r.ReplyText)
		}
	default:
	}
	return nil
}
