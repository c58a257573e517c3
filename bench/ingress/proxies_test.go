package ingress_test

import (
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// site is what every proxy serves: host names, each with its own certificate, in front of one application.
type site struct {
	app    *net.TCPAddr
	signIn *net.TCPAddr // nil without forward authentication
	roots  *x509.CertPool
	table  control.Table
}

type proxy struct {
	name, address string
	pid           int
}

// cost includes the proxy's worker processes. Memory is that of the largest, since they share much of it.
func (p *proxy) cost(b *testing.B) testenv.Cost {
	total := testenv.ProcessCost(b, p.pid)
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", p.pid))
	check(b, err)
	for child := range strings.FieldsSeq(string(children)) {
		pid, err := strconv.Atoi(child)
		check(b, err)
		cost := testenv.ProcessCost(b, pid)
		total.Processor, total.Memory = total.Processor+cost.Processor, max(total.Memory, cost.Memory)
	}
	return total
}

type object = map[string]any

func hostName(i int) string { return fmt.Sprintf("app%d.example.test", i) }

func newSite(b *testing.B, routeCount int) *site {
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/plain")
		io.WriteString(w, payload)
	}))
	b.Cleanup(app.Close)
	ca, err := pki.NewCA("bench")
	check(b, err)
	caPEM, _, err := ca.PEM()
	check(b, err)
	issue := func(host string) control.Certificate {
		chain, key, err := ca.Issue(host, []string{host})
		check(b, err)
		return control.Certificate{Hosts: []string{host}, Chain: string(chain), Key: string(key)}
	}
	s := &site{app: app.Listener.Addr().(*net.TCPAddr), roots: x509.NewCertPool()}
	s.roots.AppendCertsFromPEM(caPEM)
	s.table = control.Table{Identity: issue(control.PeerName), PeerCA: string(caPEM)}
	for i := range routeCount {
		route := control.Route{Host: hostName(i), Port: s.app.Port}
		s.table.Routes = append(s.table.Routes, control.MeshRoute{Route: route, Module: fmt.Sprint("app", i), Nodes: []string{"mesh"}})
		s.table.Certificates = append(s.table.Certificates, issue(route.Host))
	}
	return s
}

// start runs a proxy with an empty environment, and requests every route once.
func (s *site) start(b *testing.B, name, address string, cmd *exec.Cmd) *proxy {
	var stderr testenv.Buffer
	cmd.Env, cmd.Stderr = []string{"HOME=" + b.TempDir()}, &stderr
	check(b, cmd.Start())
	b.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGTERM) // SIGKILL would leave the workers of nginx running
		cmd.Wait()
	})
	p, w := &proxy{name: name, address: address, pid: cmd.Process.Pid}, workload{reconnect: true}
	transport := w.transport(s, p)
	testenv.Eventually(b, time.Minute, name+" serves", func() bool { return w.request(transport, hostName(0)) == nil }, stderr.String)
	for i := range s.table.Routes {
		check(b, w.request(transport, hostName(i)))
	}
	return p
}

// startMesh starts an ingress that has all the backends or, given a peer, none. It records metrics and writes an access
// log to /dev/null. nginx and HAProxy log the same fields there; Caddy and Traefik log nothing.
func (s *site) startMesh(b *testing.B, name string, peer *proxy) *proxy {
	return s.startIngress(b, testenv.Program(b, "../../cmd/mesh-ingress"), name, peer)
}

// startRelease is like startMesh, for the ingress of a release.
func (s *site) startRelease(b *testing.B, commit string, peer *proxy) *proxy {
	return s.startIngress(b, filepath.Join(testenv.ReleasedCheckout(b, commit, "mesh-ingress"), "bin", "mesh-ingress"), commit, peer)
}

func (s *site) startIngress(b *testing.B, program, name string, peer *proxy) *proxy {
	client, address, table := control.Client{Dir: b.TempDir()}, testenv.FreeAddress(b), s.table
	if peer != nil {
		table.Peers = []control.Peer{{Node: "mesh", Address: peer.address}}
	} else {
		s.storeBackends(b, client)
	}
	check(b, client.SetTable(b.Context(), table))
	return s.start(b, name, address, exec.Command(program, "--dir", client.Dir, "--http", "127.0.0.1:0", "--https", address))
}

// storeBackends gives every route a backend. It copies the first one, because each Set would rewrite the file.
func (s *site) storeBackends(b *testing.B, client control.Client) {
	check(b, client.Set(b.Context(), control.Backend{Address: "127.0.0.1", PID: os.Getpid()}))
	backends, err := client.Backends()
	check(b, err)
	backends = slices.Repeat(backends, len(s.table.Routes))
	for i, r := range s.table.Routes {
		backends[i].ID, backends[i].Routes = r.Module+"/server", []control.Route{r.Route}
		backends[i].Container = fmt.Sprintf("%064x", i)
	}
	if s.signIn != nil {
		backends = append(backends, s.signInBackend(backends[0]))
	}
	check(b, files.WriteJSON(filepath.Join(client.Dir, control.BackendsFile), backends))
}
