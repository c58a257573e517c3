package main

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// countingHandler counts requests. It redirects to the query parameter "to", or responds with "hello".
type countingHandler struct{ requests atomic.Int32 }

func (p *countingHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.requests.Add(1)
	w.Header().Set("Connection", "close") // disable keep-alive, because the network policy is checked only for new connections
	if to := r.URL.Query().Get("to"); to != "" {
		http.Redirect(w, r, to, http.StatusFound)
		return
	}
	fmt.Fprintln(w, "hello")
}

// startLocalHTTPServer serves on an address of this machine and returns the URL.
func startLocalHTTPServer(t *testing.T, address string, handler http.Handler) string {
	t.Helper()
	listener, err := net.Listen("tcp4", address+":0")
	must(t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	t.Cleanup(server.Close)
	return server.URL
}

func addressOf(url string) netip.AddrPort {
	return netip.MustParseAddrPort(strings.TrimPrefix(url, "http://"))
}

func wantReachable(t *testing.T, d *testenv.BuildKitDaemon, url string) {
	t.Helper()
	wantBuildSuccess(t, d, fmt.Sprintf("ADD %s /added\nRUN grep hello /added && wget -O- '%[1]s' | grep hello", url))
}

func wantUnreachable(t *testing.T, d *testenv.BuildKitDaemon, url string) {
	t.Helper()
	wantBuildFailure(t, d, "RUN wget -O- '"+url+"'", "did not complete successfully")
	wantBuildFailure(t, d, "ADD "+url+" /added", "failed to load cache key")
}

func TestLongBuildsReachOtherMachinesButNotTheBuilders(t *testing.T) {
	t.Parallel()
	d := testenv.StartBuildKit(t, testenv.BuildKitOptions{})
	outside := testenv.ServeOutside(t, &countingHandler{})
	wantReachable(t, d, outside+"/file?to="+outside+"/other")

	local := &countingHandler{}
	for _, address := range []string{"127.0.0.1", testenv.StartNeighbour(t).LocalAddress} {
		url := startLocalHTTPServer(t, address, local) + "/file"
		wantUnreachable(t, d, url)
		wantUnreachable(t, d, outside+"/file?to="+url)
	}
	if n := local.requests.Load(); n != 0 {
		t.Errorf("requests to the builder's machine = %d, want 0", n)
	}
	wantBuildSuccess(t, d, "RUN echo hello >/file && httpd -p 8080 -h / && wget -O- http://127.0.0.1:8080/file")
}

func TestLongBuildsDoNotReachTheMeshsMachines(t *testing.T) {
	t.Parallel()
	node, registry, denied := testenv.ServeOutside(t, &countingHandler{}), testenv.ServeOutside(t, &countingHandler{}), testenv.ServeOutside(t, &countingHandler{})
	nodes, credential := filepath.Join(t.TempDir(), "nodes"), filepath.Join(t.TempDir(), "registry.json")
	must(t, os.WriteFile(credential, fmt.Appendf(nil, `{"url": %q}`, registry), 0o600))
	d := testenv.StartBuildKit(t, testenv.BuildKitOptions{Args: []string{"--deny-nodes", nodes, "--deny-server-of", credential, "--network-deny", denied}})
	wantReachable(t, d, node+"/before-joining")
	must(t, os.WriteFile(nodes, fmt.Appendln(nil, addressOf(node).Addr()), 0o600))
	for _, url := range []string{node, registry, denied} {
		wantUnreachable(t, d, url+"/file")
	}
}

func TestLongConfiguredServersOnTheBuildersMachineAreReachable(t *testing.T) {
	t.Parallel()
	here := testenv.StartNeighbour(t).LocalAddress
	allowed := startLocalHTTPServer(t, here, &countingHandler{})
	mirror := startLocalHTTPServer(t, "127.0.0.1", &countingHandler{})
	catalogue := startLocalHTTPServer(t, here, &countingHandler{})
	d := testenv.StartBuildKit(t, testenv.BuildKitOptions{
		Allow: []string{addressOf(allowed).String()},
		Args:  []string{"--mirror", mirror, "--go-proxy", catalogue + "/go-proxy,direct"},
		Env:   []string{"HTTP_PROXY=" + startLocalHTTPServer(t, "127.0.0.1", &countingHandler{}), "NO_PROXY=" + here},
	})
	for _, url := range []string{allowed, mirror, catalogue + "/go-proxy"} {
		wantReachable(t, d, url+"/file")
	}
	wantBuildSuccess(t, d, "ADD http://behind-the-proxy.test/file /added\nRUN grep hello /added")
	wantUnreachable(t, d, startLocalHTTPServer(t, here, &countingHandler{})+"/other-port")
	wantBuildFailure(t, d, "RUN wget -O- "+catalogue+"/app.git/HEAD", "403 Forbidden")
	wantBuildFailure(t, d, "RUN wget -O- "+catalogue+"/go-proxy/../app.git/HEAD", "403 Forbidden")
}

func TestBuildsUseALoopbackResolver(t *testing.T) {
	t.Parallel()
	outside := addressOf(testenv.ServeOutside(t, &countingHandler{}))
	resolvConf := filepath.Join(t.TempDir(), "resolv.conf")
	must(t, os.WriteFile(resolvConf, []byte("search example.test\nnameserver "+serveDNS(t, "files.example.test.", outside.Addr())), 0o644))
	d := testenv.StartBuildKit(t, testenv.BuildKitOptions{Args: []string{"--resolv-conf", resolvConf}})
	wantReachable(t, d, fmt.Sprintf("http://files:%d/file", outside.Port()))
}

// serveDNS serves one A record on a loopback address, which it returns.
func serveDNS(t *testing.T, name string, address netip.Addr) string {
	t.Helper()
	at := fmt.Sprintf("127.53.%d.%d", os.Getpid()/250%250, os.Getpid()%250+1)
	socket, err := net.ListenPacket("udp4", at+":53")
	must(t, err)
	t.Cleanup(func() { socket.Close() })
	go func() {
		for buffer := make([]byte, 1500); ; {
			n, client, err := socket.ReadFrom(buffer)
			var m dnsmessage.Message
			if err != nil || m.Unpack(buffer[:n]) != nil {
				return
			}
			m.Response, m.RecursionAvailable = true, true
			if q := m.Questions[0]; q.Type == dnsmessage.TypeA && q.Name.String() == name {
				m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class},
					Body: &dnsmessage.AResource{A: address.As4()}}}
			}
			response, _ := m.Pack()
			socket.WriteTo(response, client)
		}
	}()
	return at
}
