package host_test

import (
	"os"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestLongWorkerThatCrashesWhileTheServerStarts(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		recovers           bool
		grace, stableAfter time.Duration
		outcome            string
	}{
		"keeps crashing": {false, 0, time.Minute, host.OutcomeRolledBack},
		"recovers":       {true, time.Minute, time.Second, host.OutcomeApplied},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t)
			n.waits.PeerGrace = c.grace
			n.waits.StableAfter = c.stableAfter
			n.mustApply(n.appContainer("m/worker", "run"))
			worker := n.appContainer("m/worker", "append", "/dev/null", "start", "/d/crash", "3")
			worker.Mounts = []schema.Mount{{Source: "/var/lib/mesh/m", Target: "/d", Create: true}}
			server := n.appContainer("m/server", "run")
			server.Mounts = worker.Mounts
			server.After = []string{worker.ID} // so it runs only when the worker has passed
			server.Health = &schema.Health{Exec: []string{"/app", "test", "/d/ready"}, Window: 300}

			await := func(id string, condition func(engine.Container) bool) {
				testenv.Poll(testenv.Timeout, func() bool {
					found, _ := n.engine.Inspect(t.Context(), engine.Name(n.name, id))
					return condition(found)
				})
			}
			var events sync.WaitGroup
			defer events.Wait()
			events.Go(func() {
				crash := n.localPath("/var/lib/mesh/m/crash")
				await(server.ID, engine.Container.Running)
				assertEqual(t, "starting the crashes", os.WriteFile(crash, nil, 0o644), nil)
				await(worker.ID, func(found engine.Container) bool { return found.Restarts > 0 })
				if c.recovers {
					assertEqual(t, "ending the crashes", os.Remove(crash), nil)
				}
				assertEqual(t, "making the server healthy", os.WriteFile(n.localPath("/var/lib/mesh/m/ready"), nil, 0o644), nil)
			})
			if outcome, cause := n.apply(worker, server); outcome != c.outcome {
				t.Errorf("outcome = %s (%s), want %s", outcome, cause, c.outcome)
			}
		})
	}
}
