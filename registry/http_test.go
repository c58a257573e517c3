package registry_test

import (
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/registry/registrytest"
)

// newHTTPClient returns a plain HTTP client that trusts the registry's CA.
func newHTTPClient(t *testing.T, r *registrytest.Registry) *http.Client {
	t.Helper()
	transport := r.Transport()
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

func sendRequest(t *testing.T, client *http.Client, method, url, token string, header ...string) *http.Response {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	for i := 0; i+1 < len(header); i += 2 {
		request.Header.Set(header[i], header[i+1])
	}
	response, err := client.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = response.Body.Close() })
	return response
}
