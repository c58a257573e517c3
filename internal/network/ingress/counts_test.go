package ingress

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/httpconn"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func (n *node) history(container string) control.History {
	return must(n.Broadcast(n.t.Context(), control.Request{Op: control.OpHistory, Container: container}))[0].History
}

func (n *node) loads() map[string]control.Load {
	return must(n.Broadcast(n.t.Context(), control.Request{Op: control.OpCounts}))[0].Loads
}

// run switches to a container with the given ID, without waiting for its predecessor to drain.
func (n *node) run(container string, handler http.HandlerFunc, routes ...control.Route) (kill func(), b control.Backend) {
	kill, b = startApp(n.t, handler, routes...)
	b.Container = container
	check(n.t, n.Switch(n.t.Context(), b))
	return kill, b
}

// awaitReports returns when the node has no request in progress, and has delivered its reports.
func (n *node) awaitReports() {
	n.t.Helper()
	eventually(n.t, "the end of the requests", func() bool { return n.server.active.Load() == 0 })
	for _, p := range n.server.inputs.current.Load().peers.byNode {
		eventually(n.t, "the end of the reports", func() bool {
			p.reports.mu.Lock()
			defer p.reports.mu.Unlock()
			return !p.reports.sending
		})
	}
}

// expectTotal checks a container's counts after all requests have ended.
func expectTotal(t *testing.T, front, back *node, container string, want control.Counts) {
	t.Helper()
	front.awaitReports()
	if got := back.history(container).Total; got != want {
		t.Errorf("counts of %s = %+v, want %+v", container, got, want)
	}
}

func (n *node) awaitTotal(container string, want control.Counts) {
	n.t.Helper()
	total := func() control.Counts { return n.history(container).Total }
	testenv.Eventually(n.t, 20*time.Second, fmt.Sprintf("the counts of %s are %+v", container, want),
		func() bool { return total() == want }, func() string { return fmt.Sprintf("%+v", total()) })
}

func (n *node) awaitWaiting(container string, want int64) {
	n.t.Helper()
	testenv.Eventually(n.t, 20*time.Second, fmt.Sprintf("%d requests wait for %s", want, container),
		func() bool { return n.history(container).Waiting == want })
}

func (n *node) get(path string, lines ...string) string {
	conn := n.dial(true)
	defer conn.Close()
	return send(conn, "GET "+path, shop, lines...)
}

// open starts a GET, and returns a function that makes its client leave.
func (n *node) open(path string) (leave func()) {
	ctx, leave := context.WithCancel(n.t.Context())
	client := n.client(false)
	go func() {
		summary(client.RoundTrip(must(http.NewRequestWithContext(ctx, http.MethodGet, shopURL+path, nil))))
	}()
	return leave
}

// scripted acts as the last segment of the path specifies, and otherwise returns 200.
func scripted(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	action, argument, _ := strings.Cut(r.URL.Path[strings.LastIndex(r.URL.Path, "/")+1:], "-")
	switch action {
	case "status":
		w.WriteHeader(must(strconv.Atoi(argument)))
	case "drop":
		panic(http.ErrAbortHandler)
	case "cut":
		w.Header().Set("Content-Type", "text/plain")
		w.WriteHeader(must(strconv.Atoi(argument)))
		io.WriteString(httpconn.FlushWriter{To: w}, strings.Repeat("half", minCompressed))
		time.Sleep(20 * time.Millisecond) // so that the header arrives before the reset
		panic(http.ErrAbortHandler)
	case "header":
		w.Header().Set("Grpc-Status", argument)
	case "trailer":
		io.WriteString(httpconn.FlushWriter{To: w}, "message")
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", argument)
	case "download":
		w.Header().Set("Content-Disposition", `filename="a.pdf"`)
	case "events":
		w.Header().Set("Content-Type", "text/event-stream")
	case "stream":
		io.WriteString(httpconn.FlushWriter{To: w}, "start")
		<-r.Context().Done()
	case "hang":
		<-r.Context().Done()
	case "sleep":
		time.Sleep(must(time.ParseDuration(argument))) // a slow application
	}
}

func TestResponsesAreClassified(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		paths []string
		each  control.Counts
	}{
		"success":      {[]string{"status-200", "status-204", "status-302", "status-304"}, control.Counts{Found: 1}},
		"client error": {[]string{"status-400", "status-401", "status-403", "status-404", "status-429", "cut-403"}, control.Counts{}},
		"server error": {[]string{"status-500", "status-503", "cut-500"}, control.Counts{Errors: 1}},
		"no response":  {[]string{"drop"}, control.Counts{Errors: 1}},
		"cut body":     {[]string{"cut-200"}, control.Counts{Errors: 1}},
		"gRPC fault": {
			[]string{"header-2", "header-4", "header-12", "header-13", "header-14", "header-15", "trailer-13", "trailer-14"}, control.Counts{Errors: 1},
		},
		"other gRPC status": {[]string{"header-5", "header-16", "trailer-0", "trailer-1", "trailer-8"}, control.Counts{Found: 1}},
	}
	eachPath(t, func(t *testing.T, front, back *node) {
		for _, protocol := range []string{"http", "h2c"} {
			for name, c := range cases {
				t.Run(protocol+" "+name, func(t *testing.T) {
					back.run(t.Name(), scripted, control.Route{Host: shop, Protocol: protocol})
					var want control.Counts
					for _, path := range c.paths {
						front.get("/"+path, "Accept-Encoding: gzip")
						summary(front.client(true).RoundTrip(must(testenv.PostOnce(t.Context(), shopURL+"/"+path, strings.Repeat("x", 2*maxBufferedBody)))))
						want = want.Plus(c.each).Plus(c.each).Plus(control.Counts{Requests: 2})
					}
					expectTotal(t, front, back, t.Name(), want)
					expect(t, "recent counts", back.loads()[t.Name()].Recent, want)
				})
			}
		}
		if front != back {
			expect(t, "containers on the calling node", len(front.loads()), 0)
		}
	}, neverSlow)
}

func neverSlow(c *Config) {
	c.timeouts.slow = time.Hour
	c.timeouts.second = time.Hour
}

func TestRequestWaitsUntilItHasAnOutcome(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", scripted)
		leave := front.open("/hang")
		back.awaitWaiting("v1", 1)
		back.awaitTotal("v1", control.Counts{})
		leave()
		back.awaitWaiting("v1", 0)
		expectTotal(t, front, back, "v1", control.Counts{Requests: 1})
	}, neverSlow)
}

func TestRefusedConnectionIsNotCounted(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		kill, _ := back.run("v1", scripted)
		kill()
		expect(t, "response", front.get("/"), unavailable)
		expectTotal(t, front, back, "v1", control.Counts{})
	})
}

func TestClientsFaultsAreNoErrors(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", scripted)
		expect(t, "stalled upload", send(front.dial(true), "POST /", shop, "Content-Length: 100000")[:3], "408")
		expect(t, "malformed upload", send(front.dial(true), "POST /", shop, "Transfer-Encoding: chunked", "", "no length")[:3], "400")
		for _, http2 := range []bool{false, true} {
			must(front.client(http2).RoundTrip(must(http.NewRequest(http.MethodGet, shopURL+"/stream", nil)))).Body.Close()
		}
		expectTotal(t, front, back, "v1", control.Counts{Requests: 4, Found: 2})
	}, neverSlow, func(c *Config) { c.timeouts.stall = 500 * time.Millisecond })
}

func TestStoppingARetiredContainerCausesNoError(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		kill, _ := back.run("v1", scripted)
		front.open("/stream")
		front.open("/hang")
		back.awaitTotal("v1", control.Counts{Requests: 1, Found: 1})
		back.awaitWaiting("v1", 1)
		back.run("v2", reply("new"))
		kill()
		expectTotal(t, front, back, "v1", control.Counts{Requests: 2, Found: 1})
		expectTotal(t, front, back, "v2", control.Counts{Requests: 1, Found: 1}) // the repeated long poll
	}, neverSlow)
}

func TestMissingCountsPathsThatAnotherContainerServed(t *testing.T) {
	t.Parallel()
	eachPath(t, func(t *testing.T, front, back *node) {
		back.run("v1", scripted)
		front.get("/page")
		front.get("/search?q=1", "Cookie: a=b")
		send(front.dial(true), "POST /order", shop, "Authorization: Bearer token")
		front.get("/status-403")
		front.awaitReports()
		check(t, back.Remove(t.Context(), shopID))

		_, renamed := startApp(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPut {
				w.WriteHeader(http.StatusNotFound)
			}
		})
		renamed.ID = "store/web"
		renamed.Container = "v2"
		check(t, back.Set(t.Context(), renamed))
		send(front.dial(true), "PUT /own", shop)
		for _, path := range []string{"/page", "/search", "/order?id=1", "/status-403", "/unknown", "/own"} {
			front.get(path)
		}
		expectTotal(t, front, back, "v2", control.Counts{Requests: 7, Missing: 3, Found: 1})
	}, neverSlow)
}

func TestPeerCountsNothingForACallerThatDoesNotReport(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	nodes[1].run("v1", scripted)
	peers := nodes[0].server.inputs.current.Load().peers
	tunnel := must(peers.openStream(t.Context(), peers.byNode["n1"], control.TunnelPath, url.Values{"host": {shop}}, time.Minute))
	defer tunnel.Close()
	expect(t, "response", send(tunnel, "GET /", shop, "Connection: close"), "200")
	expectTotal(t, nodes[0], nodes[1], "v1", control.Counts{})
}
