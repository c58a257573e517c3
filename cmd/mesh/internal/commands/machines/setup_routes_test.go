package machines

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestRequestRouteUsesTheAddressAndAcceptsAProtectedRoute(t *testing.T) {
	statuses := map[string]int{
		"shop.example.test/": http.StatusOK, "shop.example.test/admin": http.StatusUnauthorized, "down.example.test/": http.StatusBadGateway,
	}
	ingress := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { w.WriteHeader(statuses[r.Host+r.URL.Path]) }))
	defer ingress.Close()
	for name, status := range statuses {
		t.Run(name, func(t *testing.T) {
			host, path, _ := strings.Cut(name, "/")
			outcome, serves := requestUntil(t.Context(), time.Now(), ingress.Listener.Addr().String(), api.Route{Host: host, Path: "/" + path})
			if want := status != http.StatusBadGateway; serves != want || !strings.HasPrefix(outcome, fmt.Sprint(status)) {
				t.Errorf("outcome = %q, serves = %v; want %d, %v", outcome, serves, status, want)
			}
		})
	}
}

// routeList is a controller that responds only with its routes.
type routeList api.RouteListOut

func (l routeList) Post(context.Context, string, []byte) ([]byte, error) { return json.Marshal(l) }

func TestRouteVisitorAwaitsTheNewServersIngress(t *testing.T) {
	list := routeList{Routes: []api.Route{{Host: "shop.example.test"}}, Ingresses: []api.Ingress{{Node: "n1"}, {Node: "n2", Address: "other:443", Current: true}}}
	visitor := routeVisitor{client: list, log: io.Discard, node: "n1", address: "new:443"}
	if _, address, err := visitor.awaitIngress(t.Context(), time.Time{}); err == nil {
		t.Errorf("address = %q, want an error while n1 lacks the routes", address)
	}
	list.Ingresses[0].Current = true
	if _, address, err := visitor.awaitIngress(t.Context(), time.Time{}); err != nil || address != visitor.address {
		t.Errorf("address = %q with error %v, want %q", address, err, visitor.address)
	}
}

// zone resolves its own names, and any other below example.test to the old server.
type zone map[string][]string

func (z zone) LookupHost(_ context.Context, host string) ([]string, error) {
	if z[host] == nil && strings.HasSuffix(host, ".example.test") {
		return []string{"203.0.113.5"}, nil
	}
	return z[host], nil
}

func TestFindStaleRecords(t *testing.T) {
	const old, next, survivor = "203.0.113.5", "203.0.113.9", "203.0.113.6"
	names := zone{"moved.test": {next}, "edge.test": {survivor}, "both.test": {survivor, old}}
	var routes []checkedRoute
	for host := range strings.FieldsSeq("shop.example.test wiki.example.test moved.test edge.test both.test unknown.test notes.localhost") {
		routes = append(routes, checkedRoute{Host: host})
	}
	got := findStaleRecords(t.Context(), names, routes, api.Domains{Default: "example.test", Ingresses: []string{next, survivor}}, next)
	want := []staleRecord{{"*.example.test", []string{old}, next}, {"both.test", []string{old, survivor}, next}, {"unknown.test", nil, next}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("records = %v, want %v", got, want)
	}
}
