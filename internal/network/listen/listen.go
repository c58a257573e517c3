// Package listen runs HTTP servers with common timeouts and graceful shutdown, and provides the standard
// health and metrics endpoints.
package listen

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/sync/errgroup"
)

// shutdownTimeout is how long in-flight requests may take to finish at shutdown.
const shutdownTimeout = 5 * time.Second

// Listen serves handler on address (host:port) until ctx is done, then shuts down gracefully. The name
// argument identifies the server in logs and errors. Listen returns once the address is bound; group.Wait
// returns any later error.
func Listen(ctx context.Context, group *errgroup.Group, log *slog.Logger, name, address string, handler http.Handler) error {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("start %s listener: %w", name, err)
	}
	Serve(ctx, group, log, name, listener, NewServer(log, handler))
	return nil
}

// NewServer returns an HTTP server with Mesh's standard header and idle timeouts.
func NewServer(log *slog.Logger, handler http.Handler) *http.Server {
	return &http.Server{
		Handler: handler, ReadHeaderTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}

// Serve is like [Listen], but uses the caller's listener and server.
func Serve(ctx context.Context, group *errgroup.Group, log *slog.Logger, name string, listener net.Listener, server *http.Server) {
	log.Info("listening", "what", name, "address", listener.Addr().String())
	group.Go(func() error {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			return fmt.Errorf("serve %s: %w", name, err)
		}
		return nil
	})
	group.Go(func() error {
		<-ctx.Done()
		shutdownCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		if err := server.Shutdown(shutdownCtx); err != nil {
			_ = server.Close()
		}
		return nil
	})
}

// NewMetrics returns a Prometheus registry with the Go runtime and process collectors.
func NewMetrics() *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return registry
}

// Health returns a handler for /metrics, /healthz and /readyz. /healthz always returns 200. /readyz calls
// checkReady, and returns 200 with its text or 503 with its error.
func Health(metrics prometheus.Gatherer, checkReady func() (string, error)) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(metrics, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		state, err := checkReady()
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok:", state)
	})
	return mux
}
