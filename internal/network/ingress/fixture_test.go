package ingress

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	shop    = "shop.test"
	shopURL = "https://" + shop
	shopID  = "shop/server"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func expect[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s = %v, want %v", what, got, want)
	}
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(20 * time.Second); !condition(); time.Sleep(2 * time.Millisecond) { // polling interval
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}

var (
	testCA          = must(pki.NewCA("test"))
	testCAPEM, _, _ = testCA.PEM()
)

func issue(ca *pki.CA, host string) control.Certificate {
	chain, key, err := ca.Issue(host, []string{host})
	return must(control.Certificate{Hosts: []string{host}, Chain: string(chain), Key: string(key)}, err)
}

func clientTLS(serverName string) *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(testCAPEM)
	return &tls.Config{RootCAs: roots, ServerName: serverName}
}

// node is an ingress directory and the newest server in it.
type node struct {
	control.Client
	t        *testing.T
	config   Config
	table    control.Table
	server   *Server
	shutdown func()
}

// startMesh starts the nodes n0, n1 and so on. Their tables list shop on all of them.
func startMesh(t *testing.T, size int, options ...func(*Config)) []*node {
	table := control.Table{
		Routes:       []control.MeshRoute{{Host: shop, Port: 1, Module: "shop"}},
		Certificates: []control.Certificate{issue(testCA, shop)}, Identity: issue(testCA, control.PeerName), PeerCA: string(testCAPEM),
	}
	var nodes []*node
	for i := range size {
		n := &node{t: t, Dir: t.TempDir()}
		n.config = Config{Dir: n.Dir, HTTP: "127.0.0.1:0", HTTPS: testenv.FreeAddress(t), Log: slog.New(slog.DiscardHandler), timeouts: defaultTimeouts}
		n.config.Compress = true
		n.config.timeouts.quiet, n.config.timeouts.crash = 20*time.Millisecond, 0
		for _, option := range options {
			option(&n.config)
		}
		n.start()
		n.config.HTTP, n.config.HTTPS = n.server.Addresses()
		table.Peers = append(table.Peers, control.Peer{Node: fmt.Sprint("n", i), Address: n.config.HTTPS})
		table.Routes[0].Nodes = append(table.Routes[0].Nodes, table.Peers[i].Node)
		nodes = append(nodes, n)
	}
	for i, n := range nodes {
		n.table, n.table.Node = table, table.Peers[i].Node
		n.sendTable()
	}
	return nodes
}

func (n *node) start() {
	n.server = must(Start(n.t.Context(), n.config))
	n.shutdown = sync.OnceFunc(n.server.Shutdown)
	n.t.Cleanup(n.shutdown)
}

func (n *node) sendTable() { check(n.t, n.SetTable(n.t.Context(), n.table)) }

// startApp starts an application, and returns a function that kills it and its backend. The default route is shop.
func startApp(t *testing.T, handler http.HandlerFunc, routes ...control.Route) (kill func(), b control.Backend) {
	app := &httptest.Server{
		Listener: must(net.Listen("tcp", testenv.FreeAddress(t))),
		Config:   &http.Server{Handler: handler, Protocols: unencryptedHTTP2()},
	}
	app.Config.Protocols.SetHTTP1(true)
	app.Start()
	kill = func() { app.Config.Close() }
	t.Cleanup(kill)
	if routes == nil {
		routes = []control.Route{{Host: shop}}
	}
	for i := range routes {
		routes[i].Port = app.Listener.Addr().(*net.TCPAddr).Port
	}
	return kill, control.Backend{ID: shopID, Address: "127.0.0.1", Routes: routes}
}

func (n *node) deploy(handler http.HandlerFunc, routes ...control.Route) (kill func()) {
	kill, b := startApp(n.t, handler, routes...)
	check(n.t, n.Set(n.t.Context(), b))
	return kill
}

func reply(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, text, readAll(r.Body)) }
}

func readAll(r io.Reader) string {
	data, _ := io.ReadAll(r)
	return string(data)
}

// client returns a transport that sends every request to the node.
func (n *node) client(http2 bool) *http.Transport {
	transport := &http.Transport{TLSClientConfig: clientTLS(shop), ForceAttemptHTTP2: http2}
	transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return net.Dial("tcp", n.config.HTTPS) }
	n.t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// post sends a request that the transport cannot repeat, and returns "STATUS BODY" or the error.
func post(transport http.RoundTripper, body string) string {
	return summary(transport.RoundTrip(must(testenv.PostOnce(context.Background(), shopURL, body))))
}

func summary(response *http.Response, err error) string {
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return strings.TrimSpace(fmt.Sprintf("%d %s%s", response.StatusCode, response.Header.Get("Location"), body))
}

func (n *node) dial(secure bool) net.Conn {
	var conn net.Conn
	if secure {
		conn = must(tls.Dial("tcp", n.config.HTTPS, clientTLS(shop)))
	} else {
		conn = must(net.Dial("tcp", n.config.HTTP))
	}
	conn.SetDeadline(time.Now().Add(time.Minute))
	n.t.Cleanup(func() { conn.Close() })
	return conn
}

// send writes an HTTP/1.1 request exactly as given, and returns the summary of the response.
func send(conn net.Conn, request, host string, lines ...string) string {
	fmt.Fprint(conn, strings.Join(append([]string{request + " HTTP/1.1", "Host: " + host}, lines...), "\r\n"), "\r\n\r\n")
	return summary(http.ReadResponse(bufio.NewReader(conn), nil))
}

// eachPath runs a test with the replica on the node that receives the request, and on another.
func eachPath(t *testing.T, test func(t *testing.T, front, back *node), options ...func(*Config)) {
	for i, name := range []string{"local", "forwarded"} {
		t.Run(name, func(t *testing.T) {
			nodes := startMesh(t, i+1, options...)
			test(t, nodes[0], nodes[i])
		})
	}
}
