package buildertest

import (
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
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

// Tell starts a proxy to the container engine and returns its address. The proxy runs until the test ends.
// Each time the engine responds to a POST, the proxy calls onResponse with the last two path segments, such
// as "containers/create".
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
