package host

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// startTCPServer calls serve for each connection and returns the server's address.
func startTCPServer(t *testing.T, serve func(*net.TCPConn)) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			serve(conn.(*net.TCPConn))
		}
	}()
	t.Cleanup(func() { _ = listener.Close(); <-ended })
	return listener.Addr().String()
}

func TestTCPProbeFailsIfContainerClosesConnection(t *testing.T) {
	t.Parallel()
	keepOpen := func(c *net.TCPConn) { t.Cleanup(func() { _ = c.Close() }) }
	for name, c := range map[string]struct {
		serve   func(*net.TCPConn)
		healthy bool // expected result for a container; a service is not behind the engine's port proxy, so its check always passes
	}{
		"waits for client": {keepOpen, true},
		"sends greeting":   {func(c *net.TCPConn) { _, _ = c.Write([]byte("220")); keepOpen(c) }, true},
		"closes":           {func(c *net.TCPConn) { _ = c.Close() }, false},
		"resets":           {func(c *net.TCPConn) { _ = c.SetLinger(0); _ = c.Close() }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			check := schema.Health{TCP: startTCPServer(t, c.serve)}
			probe := func() error { return newProber(nil).runCheck(t.Context(), &healthCheck{Health: check}, "a-container") }
			if !c.healthy { // a single probe passes if the server takes longer than proxyCloseWait to close the connection
				testenv.Eventually(t, testenv.Timeout, "the container probe fails", func() bool { return probe() != nil })
			} else if err := probe(); err != nil {
				t.Errorf("container probe = %v, want nil", err)
			}
			if err := newProber(nil).runCheck(t.Context(), &healthCheck{Health: check}, ""); err != nil {
				t.Errorf("service probe = %v, want nil", err)
			}
		})
	}
}

func TestHTTPProbeStatusCodes(t *testing.T) {
	t.Parallel()
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		code, _ := strconv.Atoi(r.URL.Path[1:])
		w.WriteHeader(code)
	}))
	defer server.Close()
	for _, c := range []struct {
		code    string
		status  []int
		healthy bool
	}{
		{"200", nil, true},
		{"204", nil, true},
		{"401", nil, false},
		{"503", nil, false},
		{"401", []int{200, 401}, true},
		{"200", []int{200, 401}, true},
		{"204", []int{200, 401}, false},
		{"500", []int{200, 401}, false},
	} {
		check := schema.Health{HTTP: server.URL + "/" + c.code, Status: c.status}
		if err := newProber(nil).runCheck(t.Context(), &healthCheck{Health: check}, ""); (err == nil) != c.healthy {
			t.Errorf("status %s, accepting %v: probe = %v, want healthy = %t", c.code, c.status, err, c.healthy)
		}
	}
}

// startStrictApp starts a server that validates the host name like Django and enforces HTTPS like Rails. It returns a
// function that checks a path of that server, given the host name of its route.
func startStrictApp(t *testing.T) func(ctx context.Context, host, path string) error {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Host != "shop.test":
			w.WriteHeader(http.StatusBadRequest)
		case r.Header.Get("X-Forwarded-Proto") != "https":
			w.WriteHeader(http.StatusMovedPermanently)
		case r.URL.Path == "/broken":
			w.WriteHeader(http.StatusInternalServerError)
		case r.URL.Path == "/busy":
			<-r.Context().Done()
		}
	}))
	t.Cleanup(server.Close)
	port := server.Listener.Addr().(*net.TCPAddr).Port
	return func(ctx context.Context, host, path string) error {
		routes := []schema.Route{{Host: "www.shop.test", Redirect: "https://shop.test"}, {Host: host, Port: port}}
		return newProber(nil).probePath(ctx, &healthCheck{Path: path, Port: port, routes: routes}, "127.0.0.1")
	}
}

func TestPathProbeImitatesTheIngress(t *testing.T) {
	t.Parallel()
	probe := startStrictApp(t)
	for _, c := range []struct{ host, path, want string }{
		{"shop.test", "/up", "<nil>"},
		{"shop.test", "/broken", "returned 500"},
		{"staging.shop.test", "/up", "allows the host name staging.shop.test"},
	} {
		if got := fmt.Sprint(probe(t.Context(), c.host, c.path)); !strings.Contains(got, c.want) {
			t.Errorf("%s%s: probe = %s, want %s", c.host, c.path, got, c.want)
		}
	}
}

func TestRequestsWaitForBusyButNotBrokenContainer(t *testing.T) {
	t.Parallel()
	probe := startStrictApp(t)
	var process processHealth
	process.record(nil)
	if process.record(probe(t.Context(), "shop.test", "/broken")); process.worthWaitingFor() {
		t.Errorf("requests wait after %v, want them refused", process.err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if process.record(probe(ctx, "shop.test", "/busy")); !process.worthWaitingFor() {
		t.Errorf("requests are refused after %v, want them to wait", process.err)
	}
}
