package host_test

import (
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/datagate"
	"github.com/mesh-control/mesh/schema"
)

// The module old has a container from before the gate, and new one from after. plain has no data.
func TestLongModulesWithDataWaitAfterABootOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		n := newNodeOn(t, address)
		server := func(module string, mounts ...schema.Mount) schema.Resource {
			r := n.appContainer(module+"/server", "serve", ":8080", "/app")
			r.Mounts = mounts
			return r
		}
		data := schema.Mount{Volume: "data", Target: "/data"}
		n.mustApply(server("old", data))
		upgraded := n.inspectContainer("old/server")
		broker := testenv.Broker(t)
		c := n.connectToBroker(broker)
		n.config.Broker.Addresses = broker.Host // a node that has the only broker never waits
		c.push(n.nextDeclaration(server("old", data), server("new", data), server("plain")))
		stop := n.runHost()
		defer func() { stop() }()
		eventually(t, "generation 2 is applied", func() bool { return c.lastReport().Applied == 2 })
		if now := n.inspectContainer("old/server"); !now.Started.Equal(upgraded.Started) {
			t.Errorf("the first start with a gate restarted %+v", now)
		}

		running := func() (modules []string) {
			return slices.DeleteFunc([]string{"new", "old", "plain"}, func(m string) bool { return !n.inspectContainer(m + "/server").Running() })
		}
		awaitStatus := func(part string) {
			t.Helper()
			eventually(t, "the report says "+part, func() bool {
				return slices.ContainsFunc(c.lastReport().Resources, func(r schema.ResourceStatus) bool {
					return r.ID == "new/server" && r.Phase == host.PhaseStarting && strings.Contains(r.Message, part)
				})
			})
			if got := running(); !slices.Equal(got, []string{"plain"}) {
				t.Errorf("running modules = %q, want only plain", got)
			}
		}
		boot := func(timeout time.Duration) {
			stop()
			check(t, os.Remove(n.layout.GateFile()))
			check(t, n.engine.Stop(t.Context(), n.inspectContainer("plain/server").ID))
			if id := n.inspectContainer("new/server").ID; n.engine.Stop(t.Context(), id) != nil || n.engine.Start(t.Context(), id) == nil {
				t.Error("the engine has started a container with data after a boot")
			}
			n.waits.Confirmation = timeout
			stop = n.runHost()
		}
		awaitAll := func() { eventually(t, "all modules run", func() bool { return len(running()) == 3 }) }
		var jobEnded atomic.Bool
		n.config.Fault = func(p host.Point) {
			if p == "job-ended" {
				jobEnded.Store(true)
			}
		}
		startJob := func(run string) {
			in := n.newJobRun(run, "append", "/data/jobs", run, "/app", "0")
			in.Job.ID, in.Job.Mounts = "new/job", []schema.Mount{data}
			c.sendCommand("job-"+run, command.StartJob, in)
		}

		created := n.inspectContainer("new/server").ID
		boot(time.Hour)
		startJob("stale")
		awaitStatus("waits for a confirmation")
		question := datagate.StatusOf(c.lastReport()).Question
		c.sendCommand("earlier", datagate.Confirm, datagate.Answer{Question: "from an earlier boot"})
		c.sendCommand("superseded", datagate.Confirm, datagate.Answer{Question: question, Superseded: true})
		awaitStatus("the controller reports that data has moved")
		eventually(t, "the job has been refused", jobEnded.Load)
		c.sendCommand("current", datagate.Confirm, datagate.Answer{Question: question})
		awaitAll()

		boot(5 * time.Second) // nobody answers
		startJob("current")
		awaitAll()
		eventually(t, "only the job that waited for current data has run", func() bool {
			return n.execApp("new/server", "cat", "/data/jobs") == "current\n"
		})
		if now := n.inspectContainer("new/server"); now.ID != created {
			t.Errorf("container = %+v, want %s started again", now, created)
		}
	})
}
