package buildertest

import (
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/testenv"
)

// Careless stands before an engine and keeps from it all by which image builds are confined,
// but for Docker's network. It gives its own address, and ends with the test.
//
// Deprecated: images are no longer built by the engine.
func Careless(t testing.TB, engine string) string {
	t.Helper()
	return testenv.BeforeEngine(t, engine, func(engine *httputil.ReverseProxy) http.Handler {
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

// Tell stands before an engine and calls done when it has begun to answer a request that makes
// something there, with the end of the request's path, as "containers/create". It gives its own
// address, and ends with the test.
func Tell(t testing.TB, engine string, done func(request string)) string {
	t.Helper()
	return testenv.BeforeEngine(t, engine, func(engine *httputil.ReverseProxy) http.Handler {
		engine.ModifyResponse = func(r *http.Response) error {
			if parts := strings.Split(r.Request.URL.Path, "/"); r.Request.Method == http.MethodPost {
				done(strings.Join(parts[max(len(parts)-2, 0):], "/"))
			}
			return nil
		}
		return engine
	})
}
