package host_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

const (
	smallMemoryLimit = 32 << 20
	outOfMemory      = "ran out of memory (limits.memory is 32MiB)"
)

// awaitReport returns the first report that satisfies ok.
func (c *fakeController) awaitReport(description string, ok func(schema.Report) bool) (report schema.Report) {
	c.n.t.Helper()
	testenv.Eventually(c.n.t, testenv.Timeout, description, func() bool {
		report = c.lastReport()
		return ok(report)
	}, func() string { return string(encodeJSON(c.n.t, report)) })
	return report
}

func statusIn(report schema.Report, id string) schema.ResourceStatus {
	for _, status := range report.Resources {
		if status.ID == id {
			return status
		}
	}
	return schema.ResourceStatus{}
}

func TestLongExitsAreReportedWithTheirCause(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	c := n.connectToBroker(testenv.Broker(t))
	defer n.runHost()()
	hungry, killed, starved := n.appContainer("hungry/c", "signalled", "grow"), n.appContainer("killed/c", "signalled", "137"), n.appContainer("starved/c", "grow")
	for _, r := range []*schema.Resource{&hungry, &killed, &starved} {
		r.Limits = &schema.Limits{Memory: smallMemoryLimit}
	}
	starved.Restart = "no"
	quitter := n.appContainer("quitter/c", "signalled", "0")
	quitter.Restart, quitter.Health = "on-failure", &schema.Health{Exec: []string{"/app", "exit", "0"}}
	c.push(n.nextDeclaration(hungry, killed, quitter, expectExit(starved)))

	report := c.awaitReport("the pass has ended", func(r schema.Report) bool { return r.Outcome != "" })
	_, cause := report.ModuleOutcome("starved", 1)
	assertContains(t, "cause of the failed update", cause, "starved/c: "+outOfMemory)
	fault := report.ModuleFault("starved")
	fault.Output = "" // depends on when the kernel killed it
	assertEqual(t, "fault of the failed update", fault,
		schema.Fault{Reason: schema.FaultOutOfMemory, ExitCode: new(137), MemoryLimit: smallMemoryLimit})

	for _, r := range []schema.Resource{hungry, killed, quitter} {
		check(t, syscall.Kill(n.inspectContainer(r.ID).PID, syscall.SIGUSR1))
	}
	report = c.awaitReport("two containers run again, and one has ended", func(r schema.Report) bool {
		runsAgain := func(s schema.ResourceStatus) bool {
			return s.Phase == host.PhaseRunning && s.Restarts == 1 && s.LastExit != nil
		}
		return runsAgain(statusIn(r, hungry.ID)) && runsAgain(statusIn(r, killed.ID)) && statusIn(r, quitter.ID).Phase == host.PhaseFailed
	})
	faults := report.Faults()
	assertEqual(t, "message after a kill for memory", statusIn(report, hungry.ID).Message, outOfMemory+"; restarted once")
	assertEqual(t, "reason after a kill for memory", faults[hungry.ID].Reason, schema.FaultOutOfMemory)
	assertEqual(t, "message after one other exit", statusIn(report, killed.ID).Message, "")
	assertEqual(t, "fault after one other exit", faults[killed.ID], schema.Fault{Reason: schema.FaultExited, ExitCode: new(137)})
	assertEqual(t, "message of the server that quit", statusIn(report, quitter.ID).Message, "exited with code 0")
	assertContains(t, "output of the server that quit", faults[quitter.ID].Output, "started")
	assertEqual(t, "readiness of the server that quit", report.ReadyModules()["quitter"], false)
}

func TestJobThatRunsOutOfMemorySaysSo(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	run := n.newJobRun("hungry", "grow")
	run.Job.Limits = &schema.Limits{Memory: smallMemoryLimit}
	assertEqual(t, "message", n.runJob(run, api.JobFailed).Message, outOfMemory)
}

// hideOOMKilled leaves a container's state as Docker does if it processes the kill for memory after the exit.
func hideOOMKilled(engine *httputil.ReverseProxy) http.Handler {
	engine.ModifyResponse = func(r *http.Response) error {
		if !strings.HasSuffix(r.Request.URL.Path, "/json") {
			return nil
		}
		defer r.Body.Close()
		body, err := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte(`"OOMKilled":true`), []byte(`"OOMKilled":false`))))
		r.Header.Del("Content-Length")
		return err
	}
	return engine
}

// hideOOMKill also drops the kill's event, as Docker does if the kill comes before it watches the container.
func hideOOMKill(engine *httputil.ReverseProxy) http.Handler {
	withoutState := hideOOMKilled(engine)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/events") {
			r.URL.RawQuery = strings.ReplaceAll(r.URL.RawQuery, "%22oom%22", "%22export%22")
		}
		withoutState.ServeHTTP(w, r)
	})
}

func TestKillForMemoryIsReportedIfDockerMissesIt(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, testenv.StartEngineProxy(t, testenv.Engine(t), hideOOMKill))
	run := n.newJobRun("hungry", "grow")
	run.Job.Limits = &schema.Limits{Memory: smallMemoryLimit}
	assertEqual(t, "message", n.runJob(run, api.JobFailed).Message, outOfMemory)
}

func TestKillForMemoryIsReportedIfDockerProcessesItLate(t *testing.T) {
	t.Parallel()
	newLateNode := func(t *testing.T) *node {
		t.Parallel()
		return newNodeOn(t, testenv.StartEngineProxy(t, testenv.Engine(t), hideOOMKilled))
	}
	limits := &schema.Limits{Memory: smallMemoryLimit}
	t.Run("job", func(t *testing.T) {
		n := newLateNode(t)
		run := n.newJobRun("hungry", "grow")
		run.Job.Limits = limits
		assertEqual(t, "message", n.runJob(run, api.JobFailed).Message, outOfMemory)
	})
	t.Run("job with another cause", func(t *testing.T) {
		n := newLateNode(t)
		run := n.newJobRun("killed", "exit", "137")
		run.Job.Limits = limits
		assertEqual(t, "message", n.runJob(run, api.JobFailed).Message, "exited with code 137")
	})
	t.Run("container", func(t *testing.T) {
		n := newLateNode(t)
		hungry := expectExit(n.appContainer("m/c", "grow"))
		hungry.Limits = limits
		hungry.Restart = "no"
		n.applyExpecting(host.OutcomeFailed, "m/c: "+outOfMemory, hungry)
	})
	t.Run("run-once container", func(t *testing.T) {
		n := newLateNode(t)
		hungry := n.appContainer("m/c", "grow")
		hungry.Limits = limits
		hungry.RunOnce = true
		n.applyExpecting(host.OutcomeFailed, "m/c: "+outOfMemory, hungry)
	})
}

func TestServerThatExitsAtOnceFailsItsUpdate(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	server := expectExit(shellService("m/s", "exit 0"))
	server.Health = &schema.Health{Exec: []string{"/bin/true"}}
	n.applyExpecting(host.OutcomeFailed, "m/s: exited with code 0", server)
}

func TestFullDiskIsReportedAndRecoveredFrom(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	c := n.connectToBroker(testenv.Broker(t))
	testenv.Disk(t, n.layout.State, "size=2m")
	var err error
	n.identity, err = host.LoadIdentity(n.layout)
	check(t, err)
	n.waits.FirstRetry = 100 * time.Millisecond
	defer n.runHost()()
	push := func(content string) {
		d := n.nextDeclaration(fileResource("m/f", "/etc/mesh/m/f", content), fileResource("other/f", "/etc/mesh/other/f", "same"))
		d.Modules["m"], d.Modules["other"] = schema.Digest([]byte(content)), manifestDigest(0)
		n.signDeclaration(&d)
		c.push(d)
	}
	awaitOutcome := func(want string) schema.Report {
		t.Helper()
		return c.awaitReport("m is "+want, func(r schema.Report) bool {
			outcome, _ := r.ModuleOutcome("m", n.gen)
			return outcome == want
		})
	}
	push("one")
	awaitOutcome(host.OutcomeApplied)
	filler, err := os.Create(filepath.Join(n.layout.State, "filler"))
	check(t, err)
	defer filler.Close()
	// The host's own writes can release a page at any moment, until one of them has failed.
	fill := func() {
		if _, err := filler.Write(make([]byte, 3<<20)); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("write to fill the disk = %v, want ENOSPC", err)
		}
	}
	for range 3 {
		fill()
		sequence := c.lastReport().Sequence
		c.awaitReport("the host has written its state again", func(r schema.Report) bool { return r.Sequence > sequence })
	}

	push("two")
	report := awaitOutcome(host.OutcomeFailed)
	_, cause := report.ModuleOutcome("m", n.gen)
	assertContains(t, "cause", cause, "no space left on device")
	assertContains(t, "summary", host.Summary(report), "no space left on device")
	assertEqual(t, "reason", report.ModuleFault("m").Reason, schema.FaultDiskFull)
	assertEqual(t, "changed modules", strings.Join(report.Unsaved().Modules, " "), "m")

	push("one") // the node still has this version, so restoring it needs no disk
	awaitOutcome(host.OutcomeApplied)

	push("three")
	awaitOutcome(host.OutcomeFailed)
	check(t, filler.Truncate(0))
	assertEqual(t, "unsaved after space was freed", awaitOutcome(host.OutcomeApplied).Unsaved(), schema.UnsavedDeclaration{})
	assertEqual(t, "file", n.readFile("/etc/mesh/m/f"), "three")
}
