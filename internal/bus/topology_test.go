package bus_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestDeclareWithRetryOutlastsAnError(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	name := bus.ReplyQueue(uniqueName("client"))
	conflicting := bus.Topology{Queues: []bus.Queue{{Name: name, Args: map[string]any{"x-max-length": int64(1)}}}}
	wanted := bus.Topology{Queues: []bus.Queue{{Name: name}}}
	must(t, bus.Declare(timeoutContext(t), m.controller, conflicting))

	var log testenv.Buffer
	conn := bus.Dial(t.Context(), bus.Config{
		URL: m.URL, Fingerprints: []string{m.Fingerprint}, Name: t.Name(), MaxBackoff: time.Second, Log: slog.New(slog.NewTextHandler(&log, nil)),
	})
	defer conn.Close()
	declared := make(chan bool, 1)
	go func() { declared <- bus.DeclareWithRetry(t.Context(), conn, wanted) }()
	eventually(t, func() error {
		if !strings.Contains(log.String(), "x-max-length") {
			return errors.New("the conflict was not logged")
		}
		return nil
	})
	must(t, bus.Undeclare(timeoutContext(t), m.controller, conflicting))
	if !mustReceive(t, declared) {
		t.Fatal("DeclareWithRetry = false after the conflict was removed")
	}

	conn.Close()
	if bus.DeclareWithRetry(t.Context(), conn, wanted) {
		t.Error("DeclareWithRetry = true on a closed connection")
	}
}

func TestDeclareSharedDeclaresOnce(t *testing.T) {
	t.Parallel()
	m := meshOnSharedBroker(t)
	conn, relay := dialThroughRelay(t, m)
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	relay.Cut()
	if bus.DeclareShared(cancelled, conn) {
		t.Error("DeclareShared = true without a broker")
	}
	relay.Restore()
	if !bus.DeclareShared(timeoutContext(t), conn) {
		t.Fatal("DeclareShared = false after an earlier caller gave up")
	}
	relay.Cut()
	if !bus.DeclareShared(timeoutContext(t), conn) {
		t.Error("DeclareShared = false, want a later call not to need the broker")
	}
}

// dialThroughRelay connects as the administrator through a relay that can interrupt the connection.
func dialThroughRelay(t *testing.T, m mesh) (*bus.Conn, *testenv.Relay) {
	t.Helper()
	relay := testenv.StartRelay(t, "127.0.0.1:0", m.Host)
	return dial(t, m.BrokerInfo, strings.Replace(m.URL, m.Host, relay.Address, 1)), relay
}
