package testenv

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPostOnceCanBeRepeatedOnlyUntilItIsWritten(t *testing.T) {
	for name, http2 := range map[string]bool{"HTTP1": false, "HTTP2": true} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewUnstartedServer(http.NotFoundHandler())
			server.EnableHTTP2 = http2
			server.StartTLS()
			defer server.Close()
			request, err := PostOnce(t.Context(), server.URL, "order")
			if err != nil {
				t.Fatal(err)
			}
			body, err := request.GetBody()
			if err != nil {
				t.Fatalf("GetBody before the request was written: %v", err)
			}
			if text, _ := io.ReadAll(body); string(text) != "order" {
				t.Errorf("body = %q, want order", text)
			}
			response, err := server.Client().Do(request)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			if _, err := request.GetBody(); err == nil {
				t.Error("GetBody succeeded after the request was written, want an error")
			}
		})
	}
}
