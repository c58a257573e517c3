package host_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/build/staticsite"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestVersionThatHasWorkedGetsALongerWindow(t *testing.T) {
	n := newNode(t)
	n.waits.ReturnWindow = 2 * time.Second
	n.waits.Uptime = uptimeUnlessExiting(0)
	gate := filepath.Join(t.TempDir(), "healthy")
	version := func(name string) schema.Resource {
		return schema.Resource{
			ID: "m/run", Type: schema.TypeService, Exec: "/bin/sleep", Args: []string{"999"}, Env: map[string]string{"VERSION": name},
			Health: &schema.Health{Exec: []string{"/bin/sh", "-c", "test -e " + gate}, Window: 1},
		}
	}
	if err := os.WriteFile(gate, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	n.mustApply(version("1"))
	n.mustApply(version("2"))
	if err := os.Remove(gate); err != nil {
		t.Fatal(err)
	}
	n.applyExpecting(host.OutcomeFailed, "not healthy within 2s (health.window)", version("1"))
	_, cause := n.apply(version("3"))
	own, previous, _ := strings.Cut(cause, "the previous release also fails")
	if !strings.Contains(own, "not healthy within 1s") || !strings.Contains(previous, "not healthy within 2s") {
		t.Errorf("cause = %q, want the declared window for the new version, and the longer one for the rollback", cause)
	}
}

func TestStaticServerNeedsNoUptime(t *testing.T) {
	t.Parallel()
	n, _ := newNodeOnFakeEngine(t, 0)
	n.waits.Uptime = uptimeUnlessExiting(time.Hour)
	n.restartHost()
	n.deploy(n.appContainer("site/run", "/"+staticsite.Program))
	n.convergeInBackground()
	n.awaitModuleOutcome("site", host.OutcomeApplied)
}

func TestCrashExplainsTheCheckThatFailsAfterIt(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	dir := t.TempDir()
	check(t, os.WriteFile(dir+"/healthy", nil, 0o600))
	// A service's start is recorded in whole seconds, and must be later than its passed check.
	const script = `cd "$0"; test -e crashed && exec sleep 999; while test -e healthy; do sleep 0.05; done; sleep 1; touch crashed; echo boom; exit 3`
	n.mustApply(schema.Resource{
		ID: "m/run", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", script, dir},
		Health: &schema.Health{Exec: []string{"/bin/sh", "-c", "test -e " + dir + "/healthy"}, Interval: 1},
	})
	check(t, os.Remove(dir+"/healthy"))
	var report schema.Report
	eventually(t, "the restarted process fails its check", func() bool {
		report = n.host.Observe(t.Context())
		status := statusIn(report, "m/run")
		return status.Restarts == 1 && status.Failing()
	})
	assertContains(t, "message", statusIn(report, "m/run").Message, "code 3")
	assertContains(t, "output", report.Faults()["m/run"].Output, "boom")
}
