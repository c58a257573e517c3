package host_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

const (
	siteHost       = "shop.example.org"
	siteServer     = "shop/server"
	ingressProgram = "/srv/ingress/mesh-ingress"
)

// site is a node with the real ingress in front of one replica of a web application.
type site struct {
	*node
	address          string
	archive, ingress schema.Resource
}

func newSite(t *testing.T) *site {
	t.Helper()
	s := &site{node: newNode(t), address: testenv.FreeAddress(t)}
	s.ingress = schema.Resource{
		ID: "ingress/server", Type: schema.TypeService, Exec: ingressProgram, After: []string{"ingress/program"}, Handover: true,
		Args:   []string{"--dir", control.Dir, "--http", s.address, "--https", "127.0.0.1:0", "--allow-http", "--access-log=false"},
		Health: &schema.Health{Exec: []string{ingressProgram, "check", "--dir", control.Dir}}, StopTimeout: 40,
	}
	s.buildIngress("1")
	return s
}

func (s *site) buildIngress(version string) {
	program, err := os.ReadFile(testenv.Program(s.t, "../../cmd/mesh-ingress"))
	check(s.t, err)
	s.archive = s.archiveResource("ingress/program", "/srv/ingress", map[string]string{"mesh-ingress*": string(program), "version": version})
}

// server declares a version of the application. Versions whose name starts with "bad" must never get a request.
func (s *site) server(version, behaviour string) schema.Resource {
	r := s.appContainer(siteServer, "web", behaviour)
	r.Networks, r.Env = nil, map[string]string{"V": version}
	r.Routes, r.Health = []schema.Route{{Host: siteHost, Port: 3000}}, &schema.Health{Path: "/up"}
	if behaviour == "unhealthy" {
		r.Health.Window = 1
	}
	return r
}

// with returns the ingress's resources followed by the given ones.
func (s *site) with(resources ...schema.Resource) []schema.Resource {
	return slices.Concat([]schema.Resource{s.archive, s.ingress}, resources)
}

// post sends one POST through the ingress, without retries, and returns the responding version.
func (s *site) post(transport *http.Transport, path string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.address+path, strings.NewReader(" body"))
	if err != nil {
		return "", err
	}
	request.Host, request.GetBody = siteHost, nil
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	version, echoed := strings.CutSuffix(string(body), " body")
	if response.StatusCode != http.StatusOK || !echoed || strings.HasPrefix(version, "bad") {
		return "", fmt.Errorf("%s: %s", response.Status, body)
	}
	return version, err
}

// response returns the version that serves the site, or the text of the failure.
func (s *site) response() string {
	version, err := s.post(&http.Transport{DisableKeepAlives: true}, "/")
	if err != nil {
		return err.Error()
	}
	return version
}

// startLoad sends quick and slow requests over new and reused connections. Any failure fails the test.
func (s *site) startLoad() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	for i, path := range []string{"/", "/", "/slow", "/slow"} {
		clients.Go(func() {
			transport := &http.Transport{DisableKeepAlives: i%2 == 0}
			defer transport.CloseIdleConnections()
			for backoff.Sleep(ctx, time.Duration(10+i*i*i*5)*time.Millisecond) { // unequal pauses spread the slow requests
				if _, err := s.post(transport, path); err != nil {
					s.t.Errorf("client %d: POST %s: %v", i, path, err)
					return
				}
			}
		})
	}
	return func() { cancel(); clients.Wait() }
}

// assertSettled checks that one container and one ingress process remain, and that they serve the version.
func (s *site) assertSettled(version string) {
	s.t.Helper()
	assertEqual(s.t, "serving version", s.response(), version)
	containers, err := s.engine.List(context.Background(), map[string]string{engine.LabelNode: s.name})
	check(s.t, err)
	assertEqual(s.t, "containers", len(containers), 1)
	assertEqual(s.t, "ingress processes", countProcesses(s.localPath(ingressProgram)+"\x00--dir"), 1)
}

func (s *site) resumeExpecting(want string) {
	s.t.Helper()
	if outcome, cause := s.converge(); outcome != want {
		s.t.Fatalf("outcome = %s (%s), want %s", outcome, cause, want)
	}
}
