package host_test

import (
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestFailedDownloadIsRetried(t *testing.T) {
	t.Parallel()
	for name, late := range map[string]bool{"first pull": false, "pull of an image that was pruned during the update": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n, fake := newNodeOnFakeEngine(t, 0)
			var prunes atomic.Bool
			n.config.Fault = func(p host.Point) {
				if p == host.PointStaged && prunes.Swap(false) {
					fake.setDiskFull(true)
				}
			}
			n.restartHost()
			n.mustApply(n.appContainer("m/web", "1"))

			fake.setDiskFull(!late)
			prunes.Store(late)
			outcome, cause := n.apply(n.appContainer("m/web", "2"))
			assertEqual(t, "outcome", outcome, host.OutcomeFailed)
			assertContains(t, "cause", cause, "no space left on device")
			assertEqual(t, "reason", n.host.Report(t.Context()).ModuleFault("m").Reason, schema.FaultDownloadFailed)
			assertEqual(t, "containers", fake.commandsOf("m"), "1")

			fake.setDiskFull(false)
			outcome, _ = n.converge()
			assertEqual(t, "outcome of the next attempt", outcome, host.OutcomeApplied)
			assertEqual(t, "containers after it", fake.commandsOf("m"), "2")
		})
	}
}

func TestJobReportsAFailedDownload(t *testing.T) {
	t.Parallel()
	n, fake := newNodeOnFakeEngine(t, 0)
	fake.setDiskFull(true)
	status := n.runJob(n.newJobRun("migration"), api.JobFailed)
	assertContains(t, "message", status.Message, "no space left on device")
	assertEqual(t, "DownloadFailed", status.DownloadFailed, true)
}
