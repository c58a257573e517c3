package bus_test

import (
	"context"
	"errors"
	"testing"

	"github.com/mesh-control/mesh/internal/bus"
)

func TestPublishSendsNothingAfterCancellation(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	queue := bus.CommandQueue(m.addNode(t))
	arrived := startConsumer(t, m.controller, queue)
	publish := func(ctx context.Context, body string) error {
		return m.controller.Publish(ctx, bus.Message{Exchange: bus.Orders, Key: queue, Body: []byte(body)})
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 { // a select between a free channel and a done context picks either
		must(t, publish(timeoutContext(t), "wanted"))
		if d := mustReceive(t, arrived); string(d.Body) != "wanted" {
			t.Fatalf("received %q, want only the message with a live context", d.Body)
		}
		if err := publish(cancelled, "cancelled"); !errors.Is(err, context.Canceled) {
			t.Fatalf("Publish = %v, want %v", err, context.Canceled)
		}
	}
}

func TestPublishCheckedDoesNotResendAnObsoleteMessage(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	queue := bus.CommandQueue(m.addNode(t))
	arrived := startConsumer(t, m.controller, queue)
	conn, relay := dialThroughRelay(t, m)
	errObsolete, checked := errors.New("obsolete"), false
	err := conn.PublishChecked(timeoutContext(t), bus.Message{Exchange: bus.Orders, Key: queue, Body: []byte("obsolete")}, func() error {
		if checked {
			return errObsolete
		}
		checked = true
		relay.Cut() // fails the first attempt
		relay.Restore()
		return nil
	})
	if !errors.Is(err, errObsolete) {
		t.Errorf("PublishChecked = %v, want %v", err, errObsolete)
	}
	must(t, conn.Publish(timeoutContext(t), bus.Message{Exchange: bus.Orders, Key: queue, Body: []byte("wanted")}))
	if d := mustReceive(t, arrived); string(d.Body) != "wanted" {
		t.Errorf("received %q, want only the later message", d.Body)
	}
}
