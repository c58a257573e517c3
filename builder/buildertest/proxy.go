package buildertest

import (
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/testenv"
)

// Careless starts a container engine proxy that strips the namespace and memory options from image builds,
// leaving only Docker's network option. It returns the proxy's address and stops with the test.
//
// Deprecated: images are no longer built by the engine.
func Careless(t testing.TB, engine string) string {
	t.Helper()
	return testenv.StartEngineProxy(t, engine, func(engine *httputil.ReverseProxy) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			query := r.URL.Query()
			for _, confining := range []string{"nsoptions", "memory", "memswap"} {
				query.Del(confining)
			}
			r.URL.RawQuery = query.Encode()
			engine.ServeHTTP(w, r)
		})
	})
}

// Tell lets a test observe container engine requests. It runs a proxy to the engine until the test ends, and
// returns the proxy's address. When the response to a POST arrives, it calls onResponse with the end of the
// URL path, such as "containers/create".
func Tell(t testing.TB, engine string, onResponse func(request string)) string {
	t.Helper()
	return testenv.StartEngineProxy(t, engine, func(engine *httputil.ReverseProxy) http.Handler {
		engine.ModifyResponse = func(r *http.Response) error {
			if parts := strings.Split(r.Request.URL.Path, "/"); r.Request.Method == http.MethodPost {
				onResponse(strings.Join(parts[max(len(parts)-2, 0):], "/"))
			}
			return nil
		}
		return engine
	})
}
