package apiclient

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// routeLister answers every call with its routes and ingresses.
type routeLister struct {
	Routes    []api.Route   `json:"routes"`
	Ingresses []api.Ingress `json:"ingresses"`
}

func (l *routeLister) Post(context.Context, string, []byte) ([]byte, error) { return json.Marshal(l) }

func TestProbeFollowsIngressesWhileRoutesChange(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	closed := httptest.NewServer(nil)
	closed.Close()
	_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
	for name, ingress := range map[string]*httptest.Server{"at the ingress's address": server, "at a .localhost name": closed} {
		t.Run(name, func(t *testing.T) {
			url := "http://shop.localhost:" + port
			mesh := &routeLister{
				Routes:    []api.Route{{Module: "shop", Port: 80, URL: url}},
				Ingresses: []api.Ingress{{Address: ingress.Listener.Addr().String()}},
			}
			probe, err := NewProbe(t.Context(), mesh, "shop", url, true)
			if err != nil {
				t.Fatal(err)
			}
			defer probe.Close()
			if err := probe.Request(t.Context()); !errors.Is(err, errUnconfirmedRoute) {
				t.Errorf("before the confirmation: error = %v, want %v", err, errUnconfirmedRoute)
			}
			for _, current := range []bool{true, false} {
				mesh.Ingresses[0].Current = current
				if err := probe.Request(t.Context()); err != nil {
					t.Errorf("after the confirmation, with current = %v: %v", current, err)
				}
			}
		})
	}
}

func TestProbeFailsOnARedirectLoop(t *testing.T) {
	const url = "http://shop.localhost:7643"
	for location, loops := range map[string]bool{"http://shop.localhost/": true, "/login": false, "/?lang=en": false, "http://www.localhost/": false} {
		server := httptest.NewServer(http.RedirectHandler(location, http.StatusPermanentRedirect))
		defer server.Close()
		probe, err := NewProbe(t.Context(), &routeLister{
			Routes: []api.Route{{Module: "shop", Port: 80, URL: url}}, Ingresses: []api.Ingress{{Address: server.Listener.Addr().String(), Current: true}},
		}, "shop", url, false)
		if err != nil {
			t.Fatal(err)
		}
		defer probe.Close()
		if err := probe.Request(t.Context()); (err != nil) != loops {
			t.Errorf("redirect to %s: error = %v, want one: %t", location, err, loops)
		}
	}
}
