package registry

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"
)

func TestTransportLeavesRegistryThatReturnsServerErrors(t *testing.T) {
	serve := func(status int) *url.URL {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "text", status) }))
		t.Cleanup(server.Close)
		return &url.URL{Scheme: "http", Host: server.Listener.Addr().String()}
	}
	broken, working := serve(http.StatusInternalServerError), serve(http.StatusOK)
	transport, err := newRegistryTransport(Config{Addresses: working.Host, Fingerprint: "unused over HTTP"}, broken)
	if err != nil {
		t.Fatal(err)
	}
	defer closeIdleConnections(transport)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, broken.String()+"/v2/", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		t.Errorf("status = %d, want 200", response.StatusCode)
	}
}
