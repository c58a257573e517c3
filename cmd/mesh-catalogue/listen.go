package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/network/listen"
)

// health gives HTTP handlers access to the catalogue.Service, which is nil until the database is open.
type health struct {
	service atomic.Pointer[catalogue.Service]
}

// readinessStatusText returns the response body for /readyz: "leading" on the active catalogue instance, and
// "waiting to lead" on a standby. It returns an error if the database is unreachable.
func (h *health) readinessStatusText() (string, error) {
	switch service := h.service.Load(); {
	case service == nil || !service.Connected():
		return "", errors.New("the database is unreachable")
	case service.Leading():
		return "leading", nil
	default:
		return "waiting to lead", nil
	}
}

// maxWebhookConnections limits concurrent connections to the webhook listener, which untrusted clients can
// reach.
const maxWebhookConnections = 256

// serveWebhook responds with 503 until the database is open.
func (h *health) serveWebhook(w http.ResponseWriter, r *http.Request) {
	service := h.service.Load()
	if service == nil {
		w.Header().Set("Retry-After", "5")
		http.Error(w, "the catalogue has not opened its database yet; retry later", http.StatusServiceUnavailable)
		return
	}
	service.Hooks().ServeHTTP(w, r)
}

func listenForWebhooks(ctx context.Context, group *errgroup.Group, log *slog.Logger, address string, health *health) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("listen for webhooks: %w", err)
	}
	server := listen.NewServer(log, http.HandlerFunc(health.serveWebhook))
	server.WriteTimeout, server.MaxHeaderBytes = 30*time.Second, 16<<10
	listen.Serve(ctx, group, log, "hooks", netutil.LimitListener(listener, maxWebhookConnections), server)
	return nil
}
