package lab

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
)

// visit is a kind of request.
type visit struct{ method, path string }

var (
	getHome   = visit{http.MethodGet, "/"}
	getBroken = visit{http.MethodGet, "/broken"} // fails in every version
	postForm  = visit{http.MethodPost, "/orders"}
	callGRPC  = visit{http.MethodPost, "/shop.Orders/Get"}
)

// traffic is a series of requests. Each visit goes to each ingress in turn.
type traffic struct {
	interval time.Duration // over all ingresses
	visits   []visit
}

func twentyASecond(visits ...visit) traffic { return traffic{50 * time.Millisecond, visits} }

// visitResult is what a visitor has got from testdata/faulty.
type visitResult struct {
	visit
	at      time.Time
	status  int
	header  http.Header
	failure string // empty if the request succeeded
}

func (r visitResult) version() string { return r.header.Get("Version") }

// visitors send requests to one module, without waiting for the responses.
type visitors struct {
	sites
	module   string
	clients  []*http.Client // one for each ingress
	ctx      context.Context
	cancel   context.CancelFunc
	requests sync.WaitGroup

	mu      sync.Mutex
	results []visitResult
}

// newVisitors waits until each of the ingresses serves the module.
func (s sites) newVisitors(module string, ingresses []*lab.Machine) *visitors {
	v := &visitors{sites: s, module: module}
	v.ctx, v.cancel = context.WithCancel(s.Context())
	for _, m := range ingresses {
		s.awaitFile(m, module, "/up")
		transport := s.transport(m)
		transport.DisableKeepAlives = false
		transport.ForceAttemptHTTP2 = true
		s.Cleanup(transport.CloseIdleConnections)
		v.clients = append(v.clients, &http.Client{Transport: transport})
	}
	s.Cleanup(func() { v.stop() })
	return v
}

// start returns once the running version has had three seconds of the traffic, and a request through each ingress.
func (v *visitors) start(t traffic) {
	if t.interval == 0 {
		return
	}
	v.add(t)
	enough := max(len(v.clients), int(3*time.Second/t.interval))
	v.waitFor(v.module+" has had some requests", func() bool { return len(v.read()) >= enough })
}

func (v *visitors) add(t traffic) {
	v.requests.Go(func() {
		ticks := time.Tick(t.interval)
		for i := 0; v.ctx.Err() == nil; i++ {
			client := v.clients[i%len(v.clients)]
			next := t.visits[i/len(v.clients)%len(t.visits)]
			v.requests.Go(func() { v.record(v.send(client, next)) })
			<-ticks
		}
	})
}

// stop waits for the requests in progress, and returns all results.
func (v *visitors) stop() []visitResult {
	v.cancel()
	v.requests.Wait()
	return v.read()
}

func (v *visitors) record(r visitResult) {
	v.mu.Lock()
	defer v.mu.Unlock()
	r.at = time.Now()
	v.results = append(v.results, r)
}

func (v *visitors) read() []visitResult {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clip(v.results)
}

func (v *visitors) send(client *http.Client, next visit) visitResult {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	result := visitResult{visit: next}
	response, err := v.open(ctx, client, next)
	if err != nil {
		result.failure = err.Error()
		return result
	}
	defer response.Body.Close()
	result.status = response.StatusCode
	result.header = response.Header
	_, err = io.Copy(io.Discard, response.Body)
	switch grpcStatus := response.Trailer.Get("Grpc-Status"); {
	case err != nil:
		result.failure = err.Error()
	case response.StatusCode != http.StatusOK:
		result.failure = response.Status
	case next == callGRPC && grpcStatus != "0":
		result.failure = "gRPC status " + grpcStatus
	}
	return result
}

func (v *visitors) open(ctx context.Context, client *http.Client, next visit) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, next.method, "https://"+v.module+".example.org"+next.path, nil)
	if err != nil {
		return nil, err
	}
	if next == callGRPC {
		request.Header.Set("Content-Type", "application/grpc")
		request.Header.Set("Te", "trailers")
	}
	return client.Do(request)
}

// openStreams holds a response open through each ingress, until the visitors stop.
func (v *visitors) openStreams() {
	for _, client := range v.clients {
		response, err := v.open(v.ctx, client, visit{http.MethodGet, "/events"})
		v.must(err)
		v.Cleanup(func() { response.Body.Close() })
	}
}

// makePopular requests pages through each ingress from three addresses, after which the hosts may repeat them.
func (v *visitors) makePopular(visits []visit) {
	for _, client := range v.nodes {
		for _, ingress := range v.nodes {
			args := []string{"-fsS", "--insecure", "--connect-to", "::" + ingress.Address + ":443"}
			for _, next := range visits {
				args = append(args, "https://"+v.module+".example.org"+next.path)
			}
			v.mustRun(client, "curl", args...)
		}
	}
}

// awaitVersion returns the first response of a version.
func (v *visitors) awaitVersion(version string) visitResult {
	v.Helper()
	var results []visitResult
	v.waitFor(v.module+" responds with the version "+version, func() bool {
		results = resultsOf(version, v.read())
		return len(results) > 0
	})
	return results[0]
}

// servedVersions returns the version behind each ingress.
func (v *visitors) servedVersions() (versions []string) {
	for _, client := range v.clients {
		versions = append(versions, v.send(client, visit{http.MethodGet, "/up"}).version())
	}
	return versions
}

func resultsOf(version string, results []visitResult) []visitResult {
	return slices.DeleteFunc(slices.Clone(results), func(r visitResult) bool { return r.version() != version })
}

func failuresOf(results []visitResult) []visitResult {
	return slices.DeleteFunc(slices.Clone(results), func(r visitResult) bool { return r.failure == "" })
}

// describeFailures counts the failed requests by version, node and cause.
func describeFailures(results []visitResult) string {
	failures := failuresOf(results)
	counts := map[string]int{}
	for _, r := range failures {
		counts[strings.TrimSpace(r.version()+" "+r.header.Get("Node")+" "+r.failure+" "+r.header.Get("Cause"))]++
	}
	return fmt.Sprintf("%d of %d requests failed %v", len(failures), len(results), counts)
}
