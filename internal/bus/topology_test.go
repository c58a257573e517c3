package bus_test

import (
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
