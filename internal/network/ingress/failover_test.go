package ingress

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/pki"
)

const unavailable = "503 The application has no healthy replica."

func TestHeldRequestReachesTheNextBackend(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(reply("old "))
		check(t, back.Hold(t.Context(), shopID))
		response := make(chan string)
		go func() { response <- post(front.client(true), "order") }()
		eventually(t, "a waiting request", func() bool { return front.server.waiting.Load() == 1 })
		time.Sleep(minRounds * retryInterval) // a request that is not held has failed by now
		back.deploy(reply("new "))
		expect(t, "response", <-response, "200 new order")
	})
}

func TestRequestWaitsForACrashedReplica(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		back.deploy(reply("crashed "))()
		response := make(chan string)
		go func() { response <- post(front.client(true), "order") }()
		eventually(t, "a waiting request", func() bool { return front.server.waiting.Load() == 1 })
		time.Sleep(minRounds * retryInterval) // a request that expects no repair has failed by now
		back.deploy(reply("restarted "))
		expect(t, "response", <-response, "200 restarted order")
	}, func(c *Config) { c.timeouts.crash = time.Minute })
}

// The other node may be the next to be replaced, and the request can be repeated only once.
func TestInterruptedLongPollMovesToTheLocalSuccessor(t *testing.T) {
	const hold = 500 * time.Millisecond
	nodes := startMesh(t, 2, func(c *Config) { c.timeouts.hold, c.timeouts.drain = hold, hold })
	nodes[1].deploy(reply("other node"))
	arrived, response := make(chan struct{}), make(chan string)
	kill := nodes[0].deploy(func(_ http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-r.Context().Done()
	})
	go func() { response <- send(nodes[0].dial(true), "GET /", shop) }()
	<-arrived
	nodes[0].deploy(reply("successor")) // returns when the request is older than the hold timeout
	kill()
	expect(t, "response", <-response, "200 successor")
}

func TestHoldAndDrainTimeOut(t *testing.T) {
	n := startMesh(t, 1, func(c *Config) { c.timeouts.hold, c.timeouts.drain = time.Millisecond, time.Millisecond })[0]
	arrived := make(chan struct{})
	n.deploy(func(_ http.ResponseWriter, r *http.Request) {
		close(arrived)
		<-r.Context().Done()
	})
	go post(n.client(false), "")
	<-arrived
	check(t, n.Hold(t.Context(), shopID))
	expect(t, "response", post(n.client(false), ""), unavailable)
}

func TestUploadSkipsCrashedReplicasDespiteAStaleTable(t *testing.T) {
	nodes := startMesh(t, 5)
	nodes[0].table.Routes[0].Nodes = []string{"n0", "n1", "n2", "n3", "forgotten"}
	nodes[0].sendTable()
	nodes[0].deploy(reply("crashed"))()
	nodes[1].deploy(reply("crashed"))()
	nodes[4].deploy(reply(""))
	nodes[2].shutdown()
	body := strings.Repeat("x", 10*maxBufferedBody)
	if got := post(nodes[0].client(false), body); got != "200 "+body {
		t.Errorf("got %d bytes: %.100s", len(got), got)
	}
}

// lossyWriter discards what is written once lost is set.
type lossyWriter struct {
	io.Writer
	lost *atomic.Bool
}

func (w lossyWriter) Write(p []byte) (int, error) {
	if w.lost.Load() {
		return len(p), nil
	}
	return w.Writer.Write(p)
}

func TestPostSkipsAPeerThatGoesSilent(t *testing.T) {
	nodes := startMesh(t, 3)
	link := must(net.Listen("tcp", "127.0.0.1:0"))
	defer link.Close()
	far := must(net.Dial("tcp", nodes[1].config.HTTPS))
	defer far.Close()
	var lost, deliveredTwice atomic.Bool
	go func() {
		if near, err := link.Accept(); err == nil {
			defer near.Close()
			go io.Copy(far, near)
			io.Copy(lossyWriter{near, &lost}, far)
		}
	}()
	front := nodes[0]
	front.table.Peers[1].Address, front.table.Routes[0].Nodes = link.Addr().String(), []string{"n1"}
	front.sendTable()
	nodes[1].deploy(func(http.ResponseWriter, *http.Request) { deliveredTwice.Store(lost.Load()) })
	expect(t, "first response", post(front.client(false), ""), "200")
	nodes[2].deploy(reply("n2"))

	lost.Store(true)
	expect(t, "second response", post(front.client(false), ""), "200 n2")
	expect(t, "the silent peer's replica also got the request", deliveredTwice.Load(), false)
	expect(t, "next candidate", front.server.inputs.current.Load().peers.candidates([]string{"n1"})[0].Node, "n2")
}

func TestOnlySafeRequestsAreRepeated(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		var received atomic.Int64
		back.deploy(func(http.ResponseWriter, *http.Request) {
			received.Add(1)
			panic(http.ErrAbortHandler)
		})
		for method, want := range map[string]int64{"POST": 1, "DELETE": 1, "GET": 2} {
			expect(t, "status", send(front.dial(true), method+" /", shop)[:3], "502")
			expect(t, method+" requests received", received.Swap(0), want)
		}
	})
}

func TestAddressOfAnExitedContainerIsNotUsed(t *testing.T) {
	eachPath(t, func(t *testing.T, front, back *node) {
		container := exec.CommandContext(t.Context(), "sleep", "600")
		check(t, container.Start())
		_, b := startApp(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") })
		b.PID = container.Process.Pid
		check(t, back.Set(t.Context(), b))
		expect(t, "while it runs", post(front.client(false), ""), "200")
		container.Process.Kill()
		container.Wait()
		expect(t, "after it exited", post(front.client(false), ""), unavailable)
	})
}

func TestTunnelRequiresAnIngressIdentity(t *testing.T) {
	n := startMesh(t, 1)[0]
	n.deploy(reply(""))
	for name, identity := range map[string]control.Certificate{
		"ingress": n.table.Identity, "none": {}, "other name": issue(testCA, shop), "other CA": issue(must(pki.NewCA("test")), control.PeerName),
	} {
		config := clientTLS(control.PeerName)
		if pair, err := tls.X509KeyPair([]byte(identity.Chain), []byte(identity.Key)); err == nil {
			config.Certificates = []tls.Certificate{pair}
		}
		caller, target := peers{transport: newPeerTransport(config, time.Minute)}, &peer{Peer: n.table.Peers[0]}
		_, err := caller.openTunnel(t.Context(), target, &route{Host: shop}, &pass{}, "/", false, time.Minute)
		expect(t, "tunnel opened with identity "+name, err == nil, name == "ingress")
	}
}
