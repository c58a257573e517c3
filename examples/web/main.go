// Command web is an example application that serves a greeting and counts visits in a database provisioned by
// Mesh.
package main

import (
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

//go:embed greeting.txt
var greeting string

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	file := flag.String("database", "", "path of the database credential file")
	listen := flag.String("listen", ":8080", "address to listen on")
	node := flag.String("node", "", "node name to show in responses")
	flag.Parse()
	if err := serveHTTP(ctx, *file, *listen, *node); err != nil {
		slog.Error("server failed", "error", err)
		os.Exit(1)
	}
}

// serveHTTP handles requests until ctx is cancelled. It does not wait for the database, and responds with 503
// while that is unavailable.
func serveHTTP(ctx context.Context, credentialFile, listenAddress, node string) error {
	visits, err := newVisitCounter(credentialFile)
	if err != nil {
		return err
	}
	defer visits.close()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		n, err := visits.recordVisit(r.Context())
		if err != nil {
			respondUnavailable(w, err)
			return
		}
		fmt.Fprintf(w, "%s\nvisit %d on %s, counted in database %s\n", strings.TrimSpace(greeting), n, node, visits.databaseName())
	})
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, r *http.Request) {
		if err := visits.checkHealth(r.Context()); err != nil {
			respondUnavailable(w, err)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	server := &http.Server{Addr: listenAddress, Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	done := make(chan error, 1)
	go func() { done <- server.ListenAndServe() }()
	slog.Info("listening", "address", listenAddress)
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		timeout, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		err := server.Shutdown(timeout)
		if serveErr := <-done; !errors.Is(serveErr, http.ErrServerClosed) {
			err = errors.Join(err, serveErr)
		}
		return err
	}
}

func respondUnavailable(w http.ResponseWriter, err error) {
	slog.Warn("database unavailable", "error", err)
	http.Error(w, "database unavailable", http.StatusServiceUnavailable)
}
