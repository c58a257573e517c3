package buildertest

import (
	"net/http"
	"net/http/httputil"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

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
