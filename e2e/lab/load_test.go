package lab

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/websocket"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// load counts the requests of concurrent clients.
type load struct {
	shop
	clients                  sync.WaitGroup
	requests, failed, writes atomic.Int64
}

// underLoad runs action while clients use every ingress. No request may fail, and the database must then hold
// each write exactly once.
func (s shop) underLoad(action func()) {
	s.Helper()
	s.sql(s.nodes[0], shopHost, "TRUNCATE orders")
	l := &load{shop: s}
	l.during(action)
	s.Logf("%d of %d requests failed; %d were writes", l.failed.Load(), l.requests.Load(), l.writes.Load())
	got := s.sql(s.nodes[0], shopHost, "SELECT count(*) || ' rows, ' || count(DISTINCT id) || ' distinct' FROM orders")
	if want := fmt.Sprintf("%d rows, %[1]d distinct", l.writes.Load()); got != want {
		s.Errorf("the database has %s, want %s", got, want)
	}
}

func (l *load) during(action func()) {
	ctx, stop := context.WithCancel(l.Context())
	defer l.clients.Wait()
	defer stop()
	// The pauses leave processor time for the deploy and, in `make test-long`, for other tests.
	interval := testenv.Scale(250*time.Millisecond, 50*time.Millisecond)
	pauses := map[string]time.Duration{"/": interval, "/sql": testenv.Scale(3*time.Second, time.Second), "/slow": 0}
	for _, m := range l.nodes {
		kept, http2 := l.transport(m), l.transport(m)
		kept.DisableKeepAlives = false
		http2.DisableKeepAlives, http2.ForceAttemptHTTP2 = false, true
		for kind, transport := range map[string]*http.Transport{"new connection": l.transport(m), "keep-alive": kept, "HTTP/2": http2} {
			l.Cleanup(transport.CloseIdleConnections)
			for path, pause := range pauses {
				l.clients.Go(func() {
					for ; ctx.Err() == nil; time.Sleep(pause) { // sets the request rate
						l.send(m.Name+", "+kind, transport, path)
					}
				})
			}
		}
	}
	action()
}

func (l *load) send(client string, transport *http.Transport, path string) {
	id := strconv.FormatInt(l.requests.Add(1), 10)
	_, err := post(transport, shopHost+path, "INSERT INTO orders (id) VALUES ("+id+")")
	switch {
	case err == nil && path == "/sql":
		l.writes.Add(1)
	case err != nil && l.failed.Add(1) <= 5:
		l.Errorf("%s, %s: %v", time.Now().Format(time.StampMilli), client, err)
	}
}

// openWebSocket connects to the worker through m3, and checks after the test that the connection still works.
func (s shop) openWebSocket() {
	s.Helper()
	config, err := websocket.NewConfig("wss://"+workerHost+"/echo", "https://"+workerHost)
	s.must(err)
	conn, err := tls.Dial("tcp", s.m3.Address+":443", &tls.Config{RootCAs: s.roots, ServerName: workerHost})
	s.must(err)
	socket, err := websocket.NewClient(config, conn)
	s.must(err)
	s.Cleanup(func() {
		defer socket.Close()
		s.must(socket.SetDeadline(time.Now().Add(waitTimeout)))
		s.must(websocket.Message.Send(socket, "still open"))
		var echo string
		if err := websocket.Message.Receive(socket, &echo); err != nil || echo != "still open" {
			s.Errorf("WebSocket echo = %q, %v; want the message", echo, err)
		}
	})
}
