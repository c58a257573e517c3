package deploy

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"
)

const modules = 20

func siteName(i int) string { return fmt.Sprint("site-", i) }

func benchmarkTwentyModules(b *testing.B, baseline, current *mesh) {
	const tolerance = 1.25 // for noise
	for b.Loop() {
		for _, m := range []*mesh{current, baseline} {
			_, launchFailures := m.runOnAllSites(b, "launch")
			alone, beside, failures := m.timeConcurrentDeploys(b)
			failures = append(failures, launchFailures...)
			b.ReportMetric(alone.Seconds(), "s-all-"+m.version)
			b.ReportMetric(beside.Seconds(), "s-all-beside-a-hanging-check-"+m.version)
			b.ReportMetric(float64(len(failures)), "failures-"+m.version)
			if m == current && len(failures) > 0 {
				b.Fatalf("%d commands failed, the first with: %v", len(failures), failures[0])
			}
			if m == current && beside.Seconds() > tolerance*alone.Seconds() {
				b.Errorf("the deploys took %s beside a hanging check, want at most %g times the %s without one", beside, tolerance, alone)
			}
		}
	}
	b.ReportMetric(0, "ns/op")
}

// timeConcurrentDeploys deploys all modules at once, alternately alone and while one more hangs in its health check.
// It returns the fastest round of each kind, which other load on the machine has affected least.
func (m *mesh) timeConcurrentDeploys(b *testing.B) (alone, beside time.Duration, failures []error) {
	t := timings{}
	deployAll := func(kind string) {
		took, failed := m.runOnAllSites(b, "deploy")
		t[kind], failures = append(t[kind], took), append(failures, failed...)
	}
	for range 2 {
		deployAll("alone")
		finish := m.startHangingLaunch(b)
		deployAll("beside")
		if err := finish(); err != nil {
			failures = append(failures, err)
		}
	}
	b.Logf("%s: %v alone, %v beside a hanging check, %d failures", m.version, t["alone"], t["beside"], len(failures))
	return slices.Min(t["alone"]), slices.Min(t["beside"]), failures
}

// runOnAllSites edits every site, runs a command for each at once, and waits for the last.
func (m *mesh) runOnAllSites(b *testing.B, command string) (took time.Duration, failures []error) {
	pages, running, start := map[string]string{}, map[string]<-chan error{}, time.Now()
	for i := range modules {
		site := siteName(i)
		pages[site] = m.editPage(b, site)
		running[site] = m.start(command, site)
	}
	for site, done := range running {
		if err := <-done; err != nil {
			failures = append(failures, err)
		} else {
			m.wantPage(b, site, pages[site])
		}
	}
	return time.Since(start), failures
}

const hangingModule = `{
  "name": "hanging",
  "artifacts": {"server": {"kind": "bundle", "path": ".", "language": "static"}},
  "resources": [{
    "id": "server", "type": "container", "artifact": "server", "routes": [{"port": 8080}],
    "health": {"http": %q, "timeout": 30, "window": 900}
  }]
}`

// startHangingLaunch returns once a module hangs in its health check. finish lets the check pass, and waits for the launch.
func (m *mesh) startHangingLaunch(b *testing.B) (finish func() error) {
	checked, released := make(chan struct{}), make(chan struct{})
	noteCheck, release := sync.OnceFunc(func() { close(checked) }), sync.OnceFunc(func() { close(released) })
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		noteCheck()
		<-released
	}))
	b.Cleanup(func() { release(); server.Close() })
	m.editPage(b, "hanging")
	m.writeFile(b, "hanging", "module.json", fmt.Sprintf(hangingModule, server.URL))
	done := m.start("launch", "hanging")
	select {
	case <-checked:
	case err := <-done:
		b.Fatalf("the launch ended before its health check: %v", err)
	}
	return func() error {
		release()
		return <-done
	}
}
