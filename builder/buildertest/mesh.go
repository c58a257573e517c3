// Package buildertest provides fixtures for testing builders: a real broker with the mesh's queues, and a
// client that sends jobs and receives results as the controller does.
package buildertest

import (
	"context"
	"encoding/json"
	"net/url"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// Patience is the timeout for any single wait in a test. It allows for slow machines.
const Patience = 4 * time.Minute

// password is shared by all accounts on the test broker.
const password = "not-a-secret"

// Mesh is a test broker with Mesh's exchanges and queues, plus a connection to it that acts as the
// controller.
type Mesh struct {
	testenv.BrokerInfo
	Admin      bus.Admin
	Controller *bus.Conn
	// Results receives every build result.
	Results <-chan schema.Result

	t testing.TB
}

// New declares Mesh's exchanges and queues on an empty broker and starts consuming build results.
func New(t testing.TB) *Mesh {
	t.Helper()
	return NewOn(t, testenv.CleanBroker(t))
}

// NewOn is like [New], but uses the given broker.
func NewOn(t testing.TB, info testenv.BrokerInfo) *Mesh {
	t.Helper()
	m := &Mesh{BrokerInfo: info, t: t, Admin: bus.Admin{URL: info.AdminURL, User: info.User, Password: info.Password}}
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	m.failOnError(m.Admin.PutAccount(ctx, bus.ControllerAccount(password)))
	m.Controller = m.Dial(m.brokerURL(bus.ControllerName))
	m.failOnError(m.Controller.WaitReady(ctx))
	m.failOnError(bus.Declare(ctx, m.Controller, bus.MeshTopology()))
	results := make(chan schema.Result, 100)
	m.Results = results
	m.Receive("build-results", func(d bus.Delivery) {
		r, err := schema.ParseResult("result", d.Body)
		if err != nil {
			t.Errorf("parse result: %v\n%s", err, d.Body)
			return
		}
		if d.Exchange != bus.Answers || d.CorrelationID != r.ID {
			t.Errorf("result %s has unexpected exchange %q or correlation ID %q", r.ID, d.Exchange, d.CorrelationID)
		}
		if _, err := d.Builder(); err != nil {
			t.Errorf("result %s: %v", r.ID, err)
		}
		results <- *r
	})
	return m
}

func (m *Mesh) failOnError(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *Mesh) brokerURL(user string) string {
	return (&url.URL{Scheme: "amqps", User: url.UserPassword(user, password), Host: m.Host, Path: "/"}).String()
}

// BuilderURL creates the broker account for a node's builder and returns its URL.
func (m *Mesh) BuilderURL(node string) string {
	m.t.Helper()
	m.failOnError(m.Admin.PutAccount(m.t.Context(), bus.BuilderAccount(node, password)))
	return m.brokerURL(bus.BuilderName(node))
}

// Dial opens a broker connection that is closed when the test ends.
func (m *Mesh) Dial(address string) *bus.Conn {
	m.t.Helper()
	conn := bus.Dial(context.Background(), bus.Config{
		URL: address, Fingerprints: []string{m.Fingerprint}, Name: m.t.Name(), MaxBackoff: time.Second,
	})
	m.t.Cleanup(conn.Close)
	return conn
}

// Receive calls f for each message in a queue until the test ends or stop is called.
func (m *Mesh) Receive(queue string, f func(bus.Delivery)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		done <- m.Controller.Consume(ctx, queue, 10, func(_ context.Context, d bus.Delivery) error {
			f(d)
			return nil
		})
	}()
	stopped := false
	stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			m.t.Errorf("consume %s: %v", queue, err)
		}
	}
	m.t.Cleanup(stop)
	return stop
}

// Order publishes a job to the build queue.
func (m *Mesh) Order(job schema.Job) {
	m.t.Helper()
	job.Schema = schema.Version
	job.Protocol = schema.Protocol
	body, err := json.Marshal(job)
	m.failOnError(err)
	m.Send(job.ID, body)
}

// Send publishes an arbitrary body as a job.
func (m *Mesh) Send(id string, body []byte) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), Patience)
	defer cancel()
	m.failOnError(m.Controller.Publish(ctx, bus.Message{Exchange: bus.Orders, Key: bus.KeyBuildRequest, CorrelationID: id, Body: body}))
}

// Next waits for the next build result.
func (m *Mesh) Next() schema.Result {
	m.t.Helper()
	select {
	case r := <-m.Results:
		return r
	case <-time.After(Patience):
		m.t.Fatal("timed out waiting for a build result")
		panic("unreachable")
	}
}

// Settled waits until the broker's statistics show an empty queue of builds. They lag by seconds, so the last job
// may still be unacknowledged, and is redelivered if the builder then loses its connection.
func (m *Mesh) Settled() {
	m.t.Helper()
	deadline := time.After(Patience)
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		info, err := m.Admin.QueueInfo(m.t.Context(), bus.Builds)
		if err == nil && info.Messages == 0 && info.Unacked == 0 {
			return
		}
		select {
		case <-deadline:
			m.t.Fatalf("timed out waiting for the build queue to drain: %+v, %v", info, err)
		case <-ticker.C:
		}
	}
}
