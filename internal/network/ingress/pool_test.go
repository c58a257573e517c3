package ingress

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

const okResponse = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// rawApp is an application that writes whatever respond does, and then waits for the connection's next request.
type rawApp struct {
	closed, requests atomic.Int64
	latest           atomic.Pointer[net.TCPConn]
}

func (n *node) deployRaw(respond func(conn net.Conn, r *http.Request)) *rawApp {
	app, listener := &rawApp{}, must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	n.t.Cleanup(func() { listener.Close() })
	go func() {
		for conn, err := listener.AcceptTCP(); err == nil; conn, err = listener.AcceptTCP() {
			app.latest.Store(conn)
			go func() {
				defer app.closed.Add(1)
				defer conn.Close()
				reader := bufio.NewReader(conn)
				for r, err := http.ReadRequest(reader); err == nil; r, err = http.ReadRequest(reader) {
					readAll(r.Body)
					app.requests.Add(1)
					respond(conn, r)
				}
			}()
		}
	}()
	route := control.Route{Host: shop, Port: listener.Addr().(*net.TCPAddr).Port}
	check(n.t, n.Set(n.t.Context(), control.Backend{ID: shopID, Address: "127.0.0.1", Routes: []control.Route{route}}))
	return app
}

// idleConn returns the connection that the next request will use, or nil.
func (n *node) idleConn() *pooledConn {
	p := n.server.inputs.current.Load().routes.match(shop, "/").local[0].pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	return p.idle[len(p.idle)-1]
}

func TestPoolReusesOnlyConnectionsWithACompleteResponse(t *testing.T) {
	for _, c := range []struct {
		name, method, response, want string
		reused                       bool
	}{
		{"length", "GET", okResponse, "200 ok", true},
		{"chunks", "GET", "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n", "200 ok", true},
		{"no content", "POST", "HTTP/1.1 204 No Content\r\n\r\n", "204", true},
		{"HEAD", "HEAD", "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n", "200", true},
		{"HEAD with a body", "HEAD", okResponse, "200", false},
		{"two responses", "GET", okResponse + okResponse, "200 ok", false},
		{"close", "GET", "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok", "200 ok", false},
		{"HTTP/1.0", "GET", "HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\nok", "200 ok", false},
		{"another protocol", "POST", "SSH-2.0-OpenSSH\r\n", "502", false},
		{"two lengths", "POST", "HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nok", "502", false},
		{"status 99", "POST", "HTTP/1.1 099 Low\r\n\r\n", "502", false},
		{"unrequested upgrade", "POST", "HTTP/1.1 101 Switching\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n", "502", false},
		{"large headers", "POST", "HTTP/1.1 200 OK\r\nCookie: " + strings.Repeat("x", maxHeaderBytes) + "\r\n\r\n", "502", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			n := startMesh(t, 1)[0]
			app := n.deployRaw(func(conn net.Conn, _ *http.Request) { io.WriteString(conn, c.response) })
			got := summary(n.client(false).RoundTrip(must(http.NewRequest(c.method, shopURL, nil))))
			expect(t, "response", strings.TrimSuffix(got, " The application did not send a valid response."), c.want)
			expect(t, "connection is in the pool", n.idleConn() != nil, c.reused)
			eventually(t, "the connection to close or expire", func() bool { return app.closed.Load() == 1 })
		})
	}
}

func TestPoolSendsNothingOnAConnectionThatChangedWhileIdle(t *testing.T) {
	for name, change := range map[string]func(*net.TCPConn){
		"closed":        func(conn *net.TCPConn) { conn.CloseWrite() },
		"late response": func(conn *net.TCPConn) { io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nsecret") },
	} {
		n := startMesh(t, 1)[0]
		app, client := n.deployRaw(func(conn net.Conn, _ *http.Request) { io.WriteString(conn, okResponse) }), n.client(false)
		expect(t, "first response", post(client, "first"), "200 ok")
		change(app.latest.Load())
		eventually(t, "the change to arrive", func() (arrived bool) {
			c := n.idleConn()
			return c == nil || c.raw.Control(func(fd uintptr) { arrived = hasInput(fd) }) != nil || arrived
		})
		expect(t, name+": second response", post(client, "second"), "200 ok")
		expect(t, name+": requests", app.requests.Load(), 2)
	}
}

func TestPoolResendsOnlyIdempotentRequestsWhenAReusedConnectionBreaks(t *testing.T) {
	for _, c := range []struct{ method, header, want string }{
		{"OPTIONS", "Accept: */*", "200"}, {"DELETE", "Idempotency-Key: 1", "200"}, {"DELETE", "Accept: */*", "502"}, {"POST", "Accept: */*", "502"},
	} {
		n, broken := startMesh(t, 1)[0], new(atomic.Bool)
		n.deployRaw(func(conn net.Conn, r *http.Request) {
			if r.Method != http.MethodGet && !broken.Swap(true) {
				conn.Close()
			}
			io.WriteString(conn, okResponse)
		})
		conn := n.dial(true)
		expect(t, "first response", send(conn, "GET /", shop), "200 ok")
		expect(t, fmt.Sprint("status of ", c), send(conn, c.method+" /", shop, c.header)[:3], c.want)
	}
}

func TestDisconnectDuringAResponseClosesTheBackendConnection(t *testing.T) {
	n := startMesh(t, 1)[0]
	app := n.deployRaw(func(conn net.Conn, _ *http.Request) {
		io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf")
	})
	must(n.client(true).RoundTrip(must(http.NewRequest(http.MethodGet, shopURL, nil)))).Body.Close()
	eventually(t, "the connection to close", func() bool { return app.closed.Load() == 1 && n.server.active.Load() == 0 })
	expect(t, "connection is in the pool", n.idleConn() != nil, false)
}
