package labtest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
)

const siteManifest = `{
  "name": "NAME",
  "artifacts": { "app": { "kind": "image", "dockerfile": "Dockerfile" } },
  "resources": [{
    "id": "server", "type": "container", "artifact": "app", "stop-signal": "SIGKILL",
    "routes": [{ "host": "NAME.example.org", "port": 3000 }], "health": { "path": "/page" }
  }]
}`

const siteDockerfile = `FROM local.mesh/busybox:1
COPY page version /www/
CMD ["httpd", "-f", "-p", "3000", "-h", "/www"]`

// Site is an application without data, which serves one page at NAME.example.org.
type Site struct {
	T    testing.TB
	Name string
	Git  *lab.Machine // hosts its repository
}

// Commit pushes a version of the site, and returns the repository's URL. Every version has the same page.
func (s Site) Commit(version string) string {
	s.T.Helper()
	const script = `mkdir -p "/srv/$1"; cd "/srv/$1"; git init -q --initial-branch=main
echo hello >page; echo "$2" >version; echo "$3" >module.json; echo "$4" >Dockerfile
git add -A; git commit -qm "Version $2"; git push -q "$5" main`
	url := "http://" + s.Git.Address + "/" + s.Name + ".git"
	s.run(s.Git, script, s.Name, version, strings.ReplaceAll(siteManifest, "NAME", s.Name), siteDockerfile, url)
	return url
}

// Containers returns the IDs and start times of the site's containers on the machines.
func (s Site) Containers(machines ...*lab.Machine) string {
	s.T.Helper()
	const script = `docker inspect --format '{{.Id}} {{.State.StartedAt}}' $(docker ps --quiet --filter "label=mesh.module=$1")`
	var lines strings.Builder
	for _, m := range machines {
		lines.WriteString(s.run(m, script, s.Name))
	}
	return lines.String()
}

func (s Site) run(m *lab.Machine, script string, args ...string) string {
	s.T.Helper()
	out, err := m.Command(s.T.Context(), "sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	if err != nil {
		s.T.Fatalf("on %s: %s: %v\n%s", m.Name, script, err, out)
	}
	return string(out)
}

// UnderRequests calls action while clients use the machines' ingresses, with new and with kept connections. No request may fail.
// ca is the output of mesh cert ca.
func (s Site) UnderRequests(ca string, action func(), machines ...*lab.Machine) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca))
	ctx, stop := context.WithCancel(s.T.Context())
	var clients sync.WaitGroup
	var sent, failed atomic.Int64
	defer func() {
		stop()
		clients.Wait()
		s.T.Logf("%d of %d requests failed", failed.Load(), sent.Load())
	}()
	for _, m := range machines {
		for _, keepAlive := range []bool{false, true} {
			client := newIngressClient(m, roots, keepAlive)
			clients.Go(func() {
				defer client.CloseIdleConnections()
				for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) { // sets the request rate
					sent.Add(1)
					err := s.getPage(client)
					if err != nil && failed.Add(1) <= 5 {
						s.T.Errorf("%s, request to %s: %v", time.Now().Format(time.StampMilli), m.Name, err)
					}
				}
			})
		}
	}
	action()
}

func newIngressClient(m *lab.Machine, roots *x509.CertPool, keepAlive bool) *http.Client {
	return &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: !keepAlive,
		TLSClientConfig:   &tls.Config{RootCAs: roots},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, m.Address+":443")
		},
	}}
}

func (s Site) getPage(client *http.Client) error {
	request, err := http.NewRequestWithContext(s.T.Context(), http.MethodGet, "https://"+s.Name+".example.org/page", nil)
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if string(page) != "hello\n" {
		return fmt.Errorf("response = %s %q, want the page", response.Status, page)
	}
	return nil
}
