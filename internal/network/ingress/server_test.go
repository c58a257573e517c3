package ingress

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// load sends numbered POSTs without retries, and fails the test unless each reaches the application exactly once.
type load struct {
	t        *testing.T
	sent     atomic.Int64
	received sync.Map
}

func (l *load) app(w http.ResponseWriter, r *http.Request) {
	id := readAll(r.Body)
	if _, repeated := l.received.LoadOrStore(id, true); repeated {
		l.t.Errorf("request %s arrived twice", id)
	}
	if strings.HasSuffix(id, "0") {
		time.Sleep(50 * time.Millisecond) // keeps some requests in progress during a switch
	}
	fmt.Fprint(w, id)
}

// start uses new connections, reused ones and concurrent HTTP/2 streams on every node.
func (l *load) start(nodes []*node) (stop func()) {
	var clients sync.WaitGroup
	var stopped atomic.Bool
	for _, n := range nodes {
		fresh, http2 := n.client(false), n.client(true)
		fresh.DisableKeepAlives = true
		for i, client := range []*http.Transport{fresh, n.client(false), http2, http2, http2} {
			clients.Go(func() {
				for !stopped.Load() && !l.t.Failed() {
					id := fmt.Sprint(l.sent.Add(1))
					expect(l.t, fmt.Sprintf("response to client %d of %s", i, n.table.Node), post(client, id), "200 "+id)
				}
			})
		}
	}
	return func() {
		stopped.Store(true)
		clients.Wait()
		l.t.Logf("sent %d requests", l.sent.Load())
	}
}

func (l *load) awaitTraffic() {
	target := l.sent.Load() + 50
	eventually(l.t, "more requests", func() bool { return l.sent.Load() > target || l.t.Failed() })
}

func TestDeploysAndMovesFailNoRequest(t *testing.T) {
	nodes, l := startMesh(t, 3), &load{t: t}
	_, chat := startApp(t, echoWebSocket, control.Route{Host: "chat.test"})
	chat.ID = "chat/server"
	check(t, nodes[0].Set(t.Context(), chat))
	ping := openWebSocket(nodes[0], "chat.test")
	kill := nodes[0].deploy(l.app)
	defer l.start(nodes)()
	for i := range 7 {
		current, next := nodes[i%3], nodes[(i+1)%3]
		l.awaitTraffic()
		killSecond := current.deploy(l.app) // start first
		kill()
		l.awaitTraffic()
		check(t, current.Hold(t.Context(), shopID)) // stop first
		killSecond()
		killThird := current.deploy(l.app)
		l.awaitTraffic()
		kill = next.deploy(l.app) // move
		check(t, current.Remove(t.Context(), shopID))
		killThird()
		current.sendTable()
		ping()
	}
}

func TestHandoverFailsNoRequest(t *testing.T) {
	nodes, l := startMesh(t, 2, func(c *Config) { c.timeouts.quiet = 2 * time.Second }), &load{t: t}
	kill := nodes[0].deploy(l.app)
	defer l.start(nodes)()
	for _, n := range nodes {
		l.awaitTraffic()
		stopPredecessor := n.shutdown
		n.start()
		l.awaitTraffic()
		killNext := nodes[0].deploy(l.app) // both servers must drain the old backend
		kill()
		kill = killNext
		stopPredecessor()
	}
	l.awaitTraffic()
}

// The client has chosen its connection to the predecessor, and opens the stream only after that has asked it to go away.
func TestHandoverBeforeAStreamOpensFailsNoRequest(t *testing.T) {
	n := startMesh(t, 1, func(c *Config) { c.timeouts.quiet = 2 * time.Second })[0] // the client needs time to read the GOAWAY
	n.deploy(reply("ok"))
	client := n.client(true)
	expect(t, "first response", post(client, "1"), "200 ok1")
	stopPredecessor := sync.OnceFunc(n.shutdown)
	n.start()
	ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { stopPredecessor() }})
	expect(t, "response", summary(client.RoundTrip(must(testenv.PostOnce(ctx, shopURL, "2")))), "200 ok2")
}

func TestFailedSuccessorLeavesThePredecessorServing(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.deploy(reply("ok"))
	taken := must(net.Listen("tcp", "127.0.0.1:0"))
	defer taken.Close()
	config := n.config
	config.Metrics = taken.Addr().String()
	if _, err := Start(t.Context(), config); err == nil || !strings.Contains(err.Error(), "choose another port") {
		t.Errorf("error = %v, want one with a remedy", err)
	}
	must(Start(t.Context(), n.config)).Shutdown()
	expect(t, "response", post(n.client(false), ""), "200 ok")
}

func TestRestartServesFromTheStoredInputs(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		front.shutdown()
		expect(t, "ready while stopped", front.Ready(t.Context(), 0) == nil, false)
		back.deploy(reply("ok"))
		front.config.HTTP, front.config.HTTPS = "127.0.0.1:0", "127.0.0.1:0"
		front.start()
		_, front.config.HTTPS = front.server.Addresses()
		check(t, front.Ready(t.Context(), os.Getpid()))
		expect(t, "another process is ready", front.Ready(t.Context(), os.Getpid()+1) == nil, false)
		expect(t, "response", post(front.client(true), ""), "200 ok")
	})
}

func TestUnannouncedChangeIsLoadedAndDamagedFileIgnored(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.deploy(reply("ok"))
	check(t, os.WriteFile(filepath.Join(n.Dir, control.TableFile), []byte("{"), 0o600))
	backends := must(n.Backends())
	backends[0].Incarnation = "an earlier boot"
	check(t, files.WriteJSON(filepath.Join(n.Dir, control.BackendsFile), backends))
	client := n.client(false)
	eventually(t, "the backend to be dropped", func() bool { return post(client, "") == unavailable })
}
