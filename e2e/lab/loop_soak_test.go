package lab

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/reconcile/api"
)

// respondWith returns a page that has the status 500 or 503 if a shell condition holds. n is the number of the request. Any version fails
// once the client says that the database is down.
func respondWith(version string, status int, condition string) string {
	return fmt.Sprintf(`n=${QUERY_STRING#down}; status=200
if %s; then status=%d; fi
[ $n = $QUERY_STRING ] || status=500
printf 'HTTP/1.0 %%s X\r\nContent-Length: %d\r\n\r\n%s' $status`, condition, status, len(version), version)
}

// visitors request a module's page at a fixed rate.
type visitors struct {
	sent, failed atomic.Int64
	// breaksDatabase makes the database fail as soon as the next version has responded.
	breaksDatabase bool
	isDown         atomic.Bool
}

func (v *visitors) start(s sites, module string, perSecond int, entrances ...*lab.Machine) (stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	var requests sync.WaitGroup
	for _, m := range entrances {
		s.awaitFile(m, module, "/")
		transport := s.transport(m)
		transport.DisableKeepAlives = false
		client := &http.Client{Transport: transport, Timeout: 30 * time.Second}
		requests.Go(func() {
			for ticks := time.Tick(time.Second / time.Duration(perSecond)); ctx.Err() == nil; <-ticks {
				requests.Go(func() { v.visit(client, module) })
			}
		})
	}
	s.waitFor("the running version has had some requests", func() bool { return v.sent.Load() > int64(3*perSecond*len(entrances)) })
	return func() {
		cancel()
		requests.Wait()
	}
}

func (v *visitors) visit(client *http.Client, module string) {
	query := fmt.Sprint(v.sent.Add(1))
	if v.isDown.Load() {
		query = "down" + query
	}
	response, err := client.Get("https://" + module + ".example.org/cgi-bin/page?" + query)
	if err != nil {
		v.failed.Add(1)
		return
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		v.failed.Add(1)
	}
	if version, _ := io.ReadAll(response.Body); v.breaksDatabase && string(version) == "next" {
		v.isDown.Store(true)
	}
}

func TestLongLoopTakesBackAVersionThatFailsItsRequests(t *testing.T) {
	s := newSites(t, "errors")
	cases := []struct {
		site
		entrances []*lab.Machine
	}{
		{site{name: "three", nodes: s.nodes}, s.nodes},
		{site{name: "single", nodes: s.nodes[1:2]}, s.nodes[2:]}, // its requests arrive through another node
	}
	for i := range cases {
		cases[i].page, cases[i].script = "first", respondWith("first", 500, "false")
	}
	s.install(cases[0].site, cases[1].site)
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			s := s
			s.TB = t
			bad := c.site
			bad.page, bad.script, bad.soak = "bad", respondWith("bad", 500, "true"), 10
			s.writeSite(bad)
			commit := s.commitAll("Break " + c.name)
			s.runMesh("build", "--behind")
			var v visitors
			stop := v.start(s, c.name, 20, c.entrances...)
			code := s.meshExitCode("push", "--behind", "-y")
			stop()
			t.Logf("%d of %d requests failed", v.failed.Load(), v.sent.Load())
			if failed := v.failed.Load(); code != 4 || failed == 0 || failed > 200 {
				t.Errorf("exit code = %d after %d failed requests, want 4 after at most 200", code, failed)
			}
			r := s.awaitHistory(c.name)[1]
			sent := slices.DeleteFunc(r.Steps, func(step api.ReleaseStep) bool { return step.Kind != api.StepReplica || step.Generation == 0 })
			if r.State != api.ReleaseRolledBack || len(sent) != 1 {
				t.Errorf("the release is %s after the steps %v, want it rolled back after one replica", r.State, sent)
			}
			s.assertOneAlertWithCounts(c.name)
			if statuses := s.inbox.read(deployStatusesOf(c.name, commit)); !slices.Equal(statuses, []string{"failure"}) {
				t.Errorf("statuses of the commit = %v, want one failure", statuses)
			}
			s.writeSite(c.site)
			s.commitAll("Repair " + c.name)
			s.runMesh("deploy", c.name, "-y")
		})
	}
}

func (s sites) assertOneAlertWithCounts(module string) {
	var failures []string
	for _, title := range s.inbox.read(alertsTopic) {
		if strings.Contains(title, module) && strings.HasPrefix(title, "🔴") {
			failures = append(failures, s.inbox.read(title)...)
		}
	}
	s.Logf("alerts: %q", failures)
	if len(failures) != 1 || !regexp.MustCompile(`\d+ of \d+ requests failed, against 0 of \d+`).MatchString(failures[0]) {
		s.Errorf("alerts = %q, want one with the counts", failures)
	}
}

// errorRateCase is a module whose previous and next version fail the requests for which a shell condition holds.
type errorRateCase struct {
	name           string
	perSecond      int
	previous, next string
	status         int
	state, message string
}

var errorRateCases = []errorRateCase{
	{"all", 5, "false", "true", 500, api.ReleaseRolledBack, "requests failed, against 0 of"},
	{"fifth", 50, "false", "[ $((n % 5)) = 0 ]", 500, api.ReleaseRolledBack, "requests failed, against 0 of"},
	{"same", 10, "[ $((n % 10)) -lt 3 ]", "[ $((n % 10)) -lt 3 ]", 500, api.ReleaseSucceeded, "requests failed"},
	{"burst", 20, "false", "[ $(ls /dev/shm | wc -l) -le 10 ] && touch /dev/shm/$n", 500, api.ReleaseSucceeded, "requests failed"},
	{"warm", 10, "false", "[ $(($(date +%s) - $(cat /dev/shm/start))) -lt 5 ]", 503, api.ReleaseSucceeded, "requests failed"},
	{"quiet", 0, "false", "true", 500, api.ReleaseSucceeded, "no request was seen"},
	{"database", 10, "false", "false", 500, api.ReleaseRolledBack, "the previous version fails too, so this one is not held back"},
}

func (c errorRateCase) site(s sites, way, version, condition string) site {
	return site{
		name: way + "-" + c.name, page: version, nodes: s.nodes[1:2], prelude: "date +%s >/dev/shm/start", script: respondWith(version, c.status, condition),
	}
}

// Each way releases all cases at once, as separate modules.
func TestLongLoopJudgesErrorsAlikeInEachWay(t *testing.T) {
	for _, way := range []string{"push", "deploy", "auto"} {
		t.Run(way, func(t *testing.T) {
			s := newSites(t, "rates-"+way)
			var first []site
			for _, c := range errorRateCases {
				first = append(first, c.site(s, way, "first", c.previous))
			}
			s.install(first...)
			for i, c := range errorRateCases {
				next := c.site(s, way, "next", c.next)
				next.soak = 10
				s.writeSite(next)
				if c.perSecond > 0 {
					v := &visitors{breaksDatabase: c.name == "database"}
					defer v.start(s, first[i].name, c.perSecond, s.m2)()
				}
			}
			s.releaseAll(way, first)
			for i, c := range errorRateCases {
				r := s.awaitHistory(first[i].name)[1]
				t.Logf("%s: %s: %s", c.name, r.State, r.Message)
				if r.State != c.state || !strings.Contains(r.Message, c.message) {
					t.Errorf("%s: the release is %s with %q, want %s with %q", c.name, r.State, r.Message, c.state, c.message)
				}
			}
		})
	}
}

// releaseAll commits the working directory, and returns when each module has a second release.
func (s sites) releaseAll(way string, modules []site) {
	s.commitAll("Next")
	s.runMesh("build", "--behind")
	switch way {
	case "push":
		s.meshExitCode("push", "--behind", "-y")
	case "auto":
		s.runMesh("repo", "auto", s.url, "deploy")
		defer s.runMesh("repo", "auto", s.url, "off")
	}
	for _, m := range modules {
		if way == "deploy" {
			s.runMesh("deploy", m.name, "-y", "--no-build", "--detach")
		}
	}
	for _, m := range modules {
		s.waitFor(m.name+" has a second release", func() bool { return len(s.history(m.name)) > 1 })
	}
}

// history returns a module's releases, newest first.
func (s sites) history(module string) []api.Release {
	var history api.ReleaseListOut
	s.runMeshJSON(&history, "history", module)
	return history.Releases
}

func (s sites) awaitStep(module, message string) api.Release {
	var newest api.Release
	s.waitFor("the release of "+module+" has a running replica", func() bool {
		newest = s.history(module)[0]
		return slices.ContainsFunc(newest.Steps, func(step api.ReleaseStep) bool {
			return step.Kind == api.StepReplica && step.State == api.StepRunning && strings.Contains(step.Message, message)
		})
	})
	return newest
}

// firstServes delivers the time at which one of a module's nodes first returns the page, or at which the wait has timed out.
func (s sites) firstServes(module site, page string) <-chan time.Time {
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	s.Cleanup(cancel)
	served := make(chan time.Time, len(module.nodes))
	for _, m := range module.nodes {
		go func() {
			for text := ""; text != page && backoff.Sleep(ctx, 100*time.Millisecond); {
				text, _ = s.get(m, module.name, "/")
			}
			served <- time.Now()
		}()
	}
	return served
}

func TestLongLoopLetsNothingDelayAFixOrSkipASoak(t *testing.T) {
	s := newSites(t, "fixes")
	good := site{name: "clinic", page: "first", nodes: s.nodes[1:], volume: true}
	s.install(good)
	release := func(page, prelude string, soak int) {
		next := good
		next.page, next.prelude, next.soak = page, prelude, soak
		next.slowStop = prelude != ""
		s.writeSite(next)
		s.commitAll(page)
		s.runMesh("build", "--behind")
	}
	for _, command := range [][]string{{"push", "--behind", "-y"}, {"deploy", good.name, "--no-build", "-y"}} {
		release("hangs before "+command[0], "sleep 9999", 0)
		s.runMesh("deploy", good.name, "--no-build", "--detach", "-y")
		hanging := s.awaitStep(good.name, "")
		release(command[0], "", 0)
		start := time.Now()
		served := s.firstServes(good, command[0])
		s.runMesh(command...)
		t.Logf("mesh %s: the fix served after %s, and had both replicas after %s", command[0], (<-served).Sub(start), time.Since(start))
		history := s.awaitHistory(good.name)
		if r := history[hanging.Version-1]; r.Successor == 0 || s.awaitFile(s.m2, good.name, "/") != command[0] {
			t.Errorf("the release that hangs = %+v, want it overruled, and the fix to serve", r)
		}
	}
	if alerts := s.inbox.alerts(good.name); slices.Contains(alerts, "failure") {
		t.Errorf("alerts = %v, want no failure", alerts)
	}

	const soak = 20
	release("soaks", "", soak)
	s.runMesh("deploy", good.name, "--no-build", "--detach", "-y")
	s.awaitStep(good.name, "watching")
	s.killController()
	s.waitFor("the controller responds", func() bool { _, err := s.tryRun(s.m1, "mesh", "node", "ls"); return err == nil })
	history := s.awaitHistory(good.name)
	if r := history[len(history)-1]; r.State != api.ReleaseSucceeded || r.Finished.Sub(r.Created) < soak*time.Second {
		t.Errorf("release = %+v, want it to succeed after its whole soak", r)
	}
}
