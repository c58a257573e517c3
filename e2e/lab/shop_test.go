package lab

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	shopHost   = "shop.example.org"
	workerHost = "worker.example.org"
)

// shop is a repository with the modules of testdata/shop, and a client of their routes. Requests go
// to the ingresses of nodes.
type shop struct {
	fleet
	work, url string
	roots     *x509.CertPool
	nodes     []*lab.Machine
}

// deployShop deploys a first release in the shared lab, and removes it after the test. Its database is on m2, so
// tests can take m3 away.
func deployShop(t testing.TB, replicas string) shop {
	t.Helper()
	s := sharedFleet(t).newShop()
	s.runMesh("assign", "postgres", "--node", "m2")
	t.Log(s.runMesh("deploy", "shop", "--replicas", replicas, "-y"))
	t.Cleanup(func() { s.remove("shop") })
	return s
}

// newShop commits a first release, and has the mesh watch its repository.
func (f fleet) newShop() shop {
	f.Helper()
	t := f.TB
	s := shop{f, t.TempDir(), "http://" + f.git.Address + "/shop.git", x509.NewCertPool(), []*lab.Machine{f.m1, f.m2, f.m3}}
	server := golden.Read(t, testenv.Program(t, "testdata/shop/server"))
	for _, module := range []string{"shop", "worker"} {
		s.write(module+"/server", server)
		s.write(module+"/module.json", golden.Read(t, "testdata/shop/"+module+".json"))
		s.writeDockerfile(module, "first")
	}
	s.runGit(s.work, "init", "-q")
	s.commit("main", "first")
	s.runMesh("repo", "add", s.url)
	s.roots.AppendCertsFromPEM([]byte(s.runMesh("cert", "ca")))
	return s
}

func (s shop) remove(module string) {
	s.runMesh("place", module, "--replicas", "0")
	s.runMesh("push", "--behind", "-y")
}

// run runs a subtest.
func (s shop) run(t *testing.T, name string, test func(shop)) {
	t.Run(name, func(t *testing.T) {
		s.TB = t
		test(s)
	})
}

func (s shop) write(name, content string) {
	s.Helper()
	s.must(os.MkdirAll(filepath.Dir(filepath.Join(s.work, name)), 0o755))
	s.must(os.WriteFile(filepath.Join(s.work, name), []byte(content), 0o755))
}

func (s shop) writeDockerfile(module, release string) {
	s.write(module+"/Dockerfile", "FROM busybox:1.35\nCOPY server /\nCMD [\"/server\"]\nENV RELEASE="+release+"\n")
}

// commit pushes a new release of the module shop to a branch. It returns the release's unique name, which
// starts with kind.
func (s shop) commit(branch, kind string) string {
	s.Helper()
	release := fmt.Sprintf("%s-%d", kind, time.Now().UnixMilli())
	s.writeDockerfile("shop", release)
	s.runGit(s.work, "add", "--all")
	s.runGit(s.work, "commit", "-q", "-m", release)
	s.runGit(s.work, "push", "-q", "--force", s.url, "HEAD:refs/heads/"+branch)
	return release
}

// transport sends every request to one machine's ingress, each over a new HTTP/1.1 connection.
func (s shop) transport(m *lab.Machine) *http.Transport {
	return &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: s.roots},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, m.Address+":443")
		},
	}
}

// post sends one request. The transport never repeats it.
func post(transport *http.Transport, hostAndPath, body string) (string, error) {
	client := http.Client{Transport: transport, Timeout: 30 * time.Second}
	request, err := testenv.PostOnce(context.Background(), "https://"+hostAndPath, body)
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "text/plain")
	request.ContentLength = -1 // streams the body
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK || transport.ForceAttemptHTTP2 != (response.ProtoMajor == 2) {
		return "", fmt.Errorf("%s: %s %s: %s", hostAndPath, response.Proto, response.Status, text)
	}
	return strings.TrimSpace(string(text)), err
}

// replica is how the test application describes itself.
type replica struct{ Release, Node, CookieKey, DatabaseURL string }

func (s shop) tryReplica(m *lab.Machine, host string) (r replica, err error) {
	text, err := post(s.transport(m), host, "")
	if err == nil {
		err = json.Unmarshal([]byte(text), &r)
	}
	return r, err
}

// replica returns the replica that serves a host name through m's ingress.
func (s shop) replica(m *lab.Machine, host string) replica {
	s.Helper()
	r, err := s.tryReplica(m, host)
	s.must(err)
	return r
}

// sql runs a statement with the login of the replica that serves a host name through m's ingress.
func (s shop) sql(m *lab.Machine, host, statement string) string {
	s.Helper()
	text, err := post(s.transport(m), host+"/sql", statement)
	s.must(err)
	return text
}

func (s shop) migrationRuns(release string) string {
	s.Helper()
	return s.sql(s.nodes[0], shopHost, "SELECT count(*) FROM migrations WHERE release = '"+release+"'")
}

// assertServes checks that every ingress serves a release, and that its migration has run once.
func (s shop) assertServes(release string) {
	s.Helper()
	for _, m := range s.nodes {
		if got := s.replica(m, shopHost).Release; got != release {
			s.Errorf("%s serves %s, want %s", m.Name, got, release)
		}
	}
	if runs := s.migrationRuns(release); runs != "1" {
		s.Errorf("the migration of %s ran %s times, want once", release, runs)
	}
}

// assertMeshFails runs the CLI, and checks that it fails with the given text in its output.
func (f fleet) assertMeshFails(want string, args ...string) {
	f.Helper()
	out, err := f.tryRun(f.operator, "mesh", args...)
	f.Log(out, err)
	if err == nil || !strings.Contains(out+err.Error(), want) {
		f.Errorf("mesh %s did not fail with %q", strings.Join(args, " "), want)
	}
}
