package endpoints

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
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
		if controllers := w.endpoints.currentHeader(); controllers != "" {
			w.Header().Set(api.HeaderControllers, controllers)
		}
	}
	w.ResponseWriter.WriteHeader(status)
}

// currentHeader returns the cached list. The caller that finds it expired reloads it, and others do not wait for that.
func (e *Endpoints) currentHeader() string {
	e.mu.Lock()
	header, expired := e.header, time.Now().After(e.expires)
	if expired {
		e.expires = time.Now().Add(headerTTL)
	}
	e.mu.Unlock()
	if !expired {
		return header
	}
	ctx, cancel := context.WithTimeout(context.Background(), headerTTL)
	defer cancel()
	controllers, _, err := inventory.Endpoints(ctx, e.host.Store)
	if err != nil {
		return header
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.header = strings.Join(controllers, " ")
	return e.header
}

func (e *Endpoints) expireHeader() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.expires = time.Time{}
}
