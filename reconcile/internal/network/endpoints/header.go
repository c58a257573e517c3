package endpoints

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// headerTTL is how long the list of controllers is cached, and also limits the query that reloads it.
const headerTTL = time.Second

// Handler adds [api.HeaderControllers] to successful API responses, so only authenticated callers see it.
func (e *Endpoints) Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, extension.DefaultBasePath+"/") {
			w = headerWriter{w, e}
		}
		next.ServeHTTP(w, r)
	})
}

type headerWriter struct {
	http.ResponseWriter
	endpoints *Endpoints
}

func (w headerWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w headerWriter) WriteHeader(status int) {
	if status == http.StatusOK {
		if controllers := w.endpoints.current().header; controllers != "" {
			w.Header().Set(api.HeaderControllers, controllers)
		}
	}
	w.ResponseWriter.WriteHeader(status)
}

// addresses holds what every request or handshake needs to know about the controllers.
type addresses struct {
	header    string   // value of [api.HeaderControllers]
	ownPublic []string // this controller's public host:port, if any
}

// current returns the cached addresses. The caller that finds them expired reloads them, and others do not wait for that.
func (e *Endpoints) current() addresses {
	e.mu.Lock()
	cached, expired := e.cached, time.Now().After(e.expires)
	if expired {
		e.expires = time.Now().Add(headerTTL)
	}
	e.mu.Unlock()
	if !expired {
		return cached
	}
	ctx, cancel := context.WithTimeout(context.Background(), headerTTL)
	defer cancel()
	local, public, err := inventory.ControllerAddresses(ctx, e.host.Store, e.config.Address)
	loaded := addresses{header: strings.Join(append(local, public...), " ")}
	if err == nil && public != nil {
		loaded.ownPublic, err = inventory.PublicServers(ctx, e.host.Store, e.config.Address)
	}
	if err != nil {
		return cached
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.cached = loaded
	return loaded
}

func (e *Endpoints) expireCache() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.expires = time.Time{}
}
