package host_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// trialSite is a site whose host runs, and compares each new version with the previous one.
type trialSite struct {
	*site
	edit     func(*schema.Resource) // changes every version; may be nil
	stopHost func()
}

func newTrialSite(t *testing.T, edit func(*schema.Resource)) *trialSite {
	s := &trialSite{site: newSite(t), edit: edit}
	s.waits.ProbeTimeout = 3 * time.Second
	s.mustApply(s.with(s.version("old", ""))...)
	s.stopHost = s.runOpenHost()
	t.Cleanup(func() { s.stopHost() })
	return s
}

func (s *trialSite) version(name, fault string) schema.Resource {
	r := s.server(name, "")
	r.Command = []string{"faults"}
	r.Env["FAULT"] = fault
	r.Health.Window = 12
	if s.edit != nil {
		s.edit(&r)
	}
	return r
}

// release sends a version with a trial.
func (s *trialSite) release(trial schema.Trial, resources ...schema.Resource) {
	s.t.Helper()
	d := s.nextDeclaration(s.with(resources...)...)
	trial.Generation = d.Generation
	d.Modules["ingress"] = manifestDigest(1)
	d.Trials = map[string]schema.Trial{"shop": trial}
	d.SetRetries(nil)
	s.signDeclaration(&d)
	check(s.t, s.host.Accept("declaration", encodeJSON(s.t, d)))
}

// trialResult is what the controller learns of a trial.
type trialResult struct {
	errorrate.Status
	outcome, cause string
	fault          schema.Fault
}

func (s *trialSite) result() trialResult {
	report := s.host.Report(s.t.Context())
	outcome, cause := report.ModuleOutcome("shop", s.gen)
	return trialResult{errorrate.ReportOf(report)["shop"], outcome, cause, report.ModuleFault("shop")}
}

func (s *trialSite) awaitResult() (r trialResult) {
	s.t.Helper()
	eventually(s.t, "the trial has ended", func() bool {
		r = s.result()
		return r.outcome != "" && !r.Soaking
	})
	s.t.Logf("%s: %s; %+v", r.outcome, r.cause, r.Status)
	return r
}

func (s *trialSite) awaitSoak() {
	s.t.Helper()
	eventually(s.t, "the soak has started", func() bool { return s.result().Soaking })
}

// wantResult waits for the end of the trial, and checks which version remains.
func (s *trialSite) wantResult(version string, verdict errorrate.Verdict) trialResult {
	s.t.Helper()
	r := s.awaitResult()
	assertEqual(s.t, "outcome", r.outcome, map[string]string{"old": host.OutcomeRolledBack, "new": host.OutcomeApplied}[version])
	assertEqual(s.t, "verdict", r.Verdict, verdict)
	assertEqual(s.t, "serving version", s.servedVersion(), version)
	return r
}

func (s *trialSite) servedVersion() string {
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://"+s.address+"/up", nil)
	check(s.t, err)
	request.Host = siteHost
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	check(s.t, err)
	defer response.Body.Close()
	version, err := io.ReadAll(response.Body)
	check(s.t, err)
	return string(version)
}

// assertSettledAt checks that only the container of one version remains.
func (s *trialSite) assertSettledAt(version string) {
	s.t.Helper()
	assertEqual(s.t, "serving version", s.servedVersion(), version)
	containers, err := s.engine.List(s.t.Context(), map[string]string{engine.LabelNode: s.name})
	check(s.t, err)
	assertEqual(s.t, "containers", len(containers), 1)
}

// failShare has the containers that run now fail that many of 20 requests.
func (s *trialSite) failShare(share int, addresses ...string) {
	for _, address := range addresses {
		httpGet(s.t, fmt.Sprintf("http://%s:3000/fail/%d", address, share))
	}
}

// visit is one kind of request.
type visit struct{ method, path string }

var (
	getHome  = visit{http.MethodGet, "/"}
	postForm = visit{http.MethodPost, "/orders"}
	callGRPC = visit{http.MethodPost, "/shop.Orders/Get"}
)

// visitors sends the requests in turn, from three addresses, without waiting for the responses. stop returns how many have failed.
func (s *trialSite) visitors(interval time.Duration, visits ...visit) (stop func() int64) {
	ctx, cancel := context.WithCancel(context.Background())
	var requests sync.WaitGroup
	var sent, failed atomic.Int64
	requests.Go(func() {
		for i := 0; backoff.Sleep(ctx, interval); i++ {
			sent.Add(1)
			requests.Go(func() {
				if !s.send(visits[i%len(visits)], net.IPv4(127, 0, 0, byte(2+i/len(visits)%3))) {
					failed.Add(1)
				}
			})
		}
	})
	stop = sync.OnceValue(func() int64 {
		cancel()
		requests.Wait()
		s.t.Logf("%d of %d visitors' requests failed", failed.Load(), sent.Load())
		return failed.Load()
	})
	s.t.Cleanup(func() { stop() })
	eventually(s.t, "each page has had three visitors", func() bool { return sent.Load() > int64(3*len(visits)) })
	return stop
}

func (s *trialSite) send(v visit, from net.IP) (ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, v.method, "http://"+s.address+v.path, nil)
	if err != nil {
		return false
	}
	request.Host = siteHost
	if v == callGRPC {
		request.Header.Set("Content-Type", "application/grpc")
		request.Header.Set("Te", "trailers")
	}
	transport := &http.Transport{DisableKeepAlives: true, DialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}).DialContext}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && response.StatusCode == http.StatusOK && response.Trailer.Get("Grpc-Status") != "13"
}

// openStream holds a response of the serving version open until close is called.
func (s *trialSite) openStream() (closeStream func()) {
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, "http://"+s.address+"/events", nil)
	check(s.t, err)
	request.Host = siteHost
	response, err := new(http.Transport).RoundTrip(request) //nolint:bodyclose // the caller closes it
	check(s.t, err)
	return func() { response.Body.Close() }
}
