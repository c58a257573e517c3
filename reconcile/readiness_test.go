package reconcile_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestReadinessWaitsForConsumersUnlessTheBrokerIsDown(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newMesh(t)
	m.Stop()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// A queue with other arguments makes the controller's declaration fail.
	admin := m.AdminConn()
	conflicting := bus.Topology{Queues: []bus.Queue{{Name: bus.Reports, Args: map[string]any{"x-max-length": int64(1)}}}}
	must(bus.Undeclare(t.Context(), admin, conflicting))
	must(bus.Declare(t.Context(), admin, conflicting))

	relay := testenv.StartRelay(t, "127.0.0.1:0", m.Broker.Host)
	relay.Cut()
	config := m.Config
	config.Broker.URL = strings.Replace(config.Broker.URL, m.Broker.Host, relay.Address, 1)
	var log testenv.Buffer
	controller, err := reconcile.New(t.Context(), config, slog.New(slog.NewTextHandler(&log, nil)))
	must(err)
	defer controller.Close()
	must(controller.Start(t.Context()))
	defer func() { must(controller.Host.Stop(context.Background())) }()
	handler := controller.Handler()
	probe := func() *httptest.ResponseRecorder {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		return response
	}
	ready := func() bool { return probe().Code == http.StatusOK }

	waitUntil(t, "the controller is ready while the broker is down", ready)
	_, err = api.NodeList.Do(t.Context(), reconciletest.Operator{Host: controller.Host}, api.None{})
	must(err)

	relay.Restore()
	waitUntil(t, "the declaration fails", func() bool { return strings.Contains(log.String(), "x-max-length") })
	if got := probe(); got.Code != http.StatusServiceUnavailable || !strings.Contains(got.Body.String(), bus.Reports) {
		t.Errorf("/readyz without consumers = %d %q, want 503 and the queue %s", got.Code, got.Body, bus.Reports)
	}

	must(bus.Undeclare(t.Context(), admin, conflicting))
	waitUntil(t, "the controller is ready", ready)
	m.AwaitReader(bus.Reports)

	// The publishing connection declares the queue again when it reconnects. If that coincides with a deletion, the broker moves the
	// consumer to the new queue and does not cancel it.
	waitUntil(t, "the subscription is lost", func() bool {
		must(bus.Undeclare(t.Context(), admin, conflicting))
		return strings.Contains(log.String(), "subscription ended")
	})
	if got := probe(); got.Code != http.StatusOK {
		t.Errorf("/readyz after a lost subscription = %d %q, want 200", got.Code, got.Body)
	}
}
