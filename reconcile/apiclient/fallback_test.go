package apiclient_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func TestFallbackIsTheLastResortAndIsVerified(t *testing.T) {
	handler := func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }
	file := startControllers(t, handler)
	own, foreign, closed := strings.Fields(file.Addresses)[0], strings.Fields(startControllers(t, handler).Addresses)[0], testenv.FreeAddress(t)
	for name, c := range map[string]struct {
		address, proxy, tunnel string
		wantTunnels            int
		want                   error
	}{
		"the address responds":       {address: own, tunnel: own},
		"the address is closed":      {address: closed, tunnel: own, wantTunnels: 1},
		"another server has it":      {address: foreign, tunnel: own, wantTunnels: 1},
		"the proxy is down":          {address: "mesh.test:443", proxy: "https://" + closed, tunnel: own, wantTunnels: 1},
		"the tunnel leads elsewhere": {address: closed, tunnel: foreign, wantTunnels: 1, want: pki.ErrPin},
	} {
		client := apiclient.New(apiclient.ContextFile{URL: "https://" + c.address, Fingerprint: file.Fingerprint, Token: "t", Ingress: true}).
			WithProxy(func(name string) string { return map[string]string{"HTTPS_PROXY": c.proxy}[name] })
		tunnels := 0
		client.Fallback = func(context.Context) (string, error) {
			tunnels++
			return c.tunnel, nil
		}
		if _, err := client.Post(t.Context(), "/call", nil); !errors.Is(err, c.want) || tunnels != c.wantTunnels {
			t.Errorf("%s: error = %v after %d tunnels, want %v after %d", name, err, tunnels, c.want, c.wantTunnels)
		}
		if got := client.URL(); got != "https://"+c.address {
			t.Errorf("%s: URL = %s, want the context's", name, got)
		}
		client.Close()
	}
}
