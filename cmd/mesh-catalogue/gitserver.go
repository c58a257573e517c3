package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/network/listen"
	"github.com/mesh-control/mesh/internal/pki/issuer"
)

// serveRepositories starts the built-in git server on the --serve addresses.
func serveRepositories(ctx context.Context, group *errgroup.Group, log *slog.Logger, o options, service func() *catalogue.Service) (catalogue.GitServer, error) {
	started := catalogue.GitServer{Anonymous: !o.serveAuth}
	var handler http.Handler = &gitserve.Handler{Root: o.serveRoot, Log: log, Downloads: filepath.Join(o.directory, "go-modules")}
	// During an upgrade the secret can come from an older controller, which issues no certificate.
	secret, err := readGitServerSecret(o.serveSecret)
	if err == nil {
		started.Access = &secret.GitAccess
	}
	if o.serveAuth {
		if err != nil {
			return started, fmt.Errorf("--serve-auth: %w", err)
		}
		handler = gitserve.RequirePassword(func(password string) bool { return secret.Accepts(password, time.Now()) }, handler)
	}
	if secret != nil {
		handler = withSnapshots(handler, secret.GitAccess, service)
	}
	for _, address := range slices.Compact(slices.Sorted(slices.Values(o.serve))) { // the node's address may be the loopback one
		listener, err := net.Listen("tcp", address)
		if err != nil {
			return started, fmt.Errorf("start repositories listener: %w", err)
		}
		server := listen.NewServer(log, handler)
		if secret != nil {
			listener = gitserve.AcceptTLS(server, listener, secret.Certificate)
		}
		listen.Serve(ctx, group, log, "repositories", listener, server)
		started.Addresses = append(started.Addresses, listener.Addr().String())
	}
	return started, nil
}

// withSnapshots serves snapshots beside the other repositories. They always need TLS and a token of their own.
func withSnapshots(others http.Handler, access issuer.GitAccess, service func() *catalogue.Service) http.Handler {
	snapshots := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s := service(); s != nil {
			s.ServeSnapshot(w, r)
		} else {
			http.Error(w, "the catalogue is starting", http.StatusServiceUnavailable)
		}
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if upload.ModuleOf(r.URL.Path) == "" {
			others.ServeHTTP(w, r)
			return
		}
		accepts := func(password string) bool { return access.For(r.URL.Path).Accepts(password, time.Now()) }
		gitserve.RequirePassword(accepts, snapshots).ServeHTTP(w, r)
	})
}

func readGitServerSecret(path string) (*issuer.GitServer, error) {
	if path == "" {
		return nil, errors.New("--serve-secret is required")
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	secret, err := issuer.ParseGitServer(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w; upgrade the controller, which issues this file, and push again", path, err)
	}
	return secret, nil
}
