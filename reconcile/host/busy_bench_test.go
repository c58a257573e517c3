package host_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// BenchmarkDeployOnBusyNode compares a deploy on an empty node with one among 50 modules, of which one hangs in its check, one
// ignores SIGTERM and one pulls from a stalled registry.
func BenchmarkDeployOnBusyNode(b *testing.B) {
	const modules, target = 50, 1.25
	empty, busy := newNode(b), newNode(b)
	others := busy.occupy(b, modules-1)
	empty.deploy()
	empty.startRunning()
	var alone, among time.Duration
	empty.timeDeploy()
	busy.timeDeploy(others...)
	for b.Loop() {
		alone += empty.timeDeploy()
		among += busy.timeDeploy(others...)
	}
	ratio := among.Seconds() / alone.Seconds()
	b.ReportMetric(alone.Seconds()/float64(b.N), "s-on-empty-node")
	b.ReportMetric(ratio, "of-empty-node")
	b.ReportMetric(0, "ns/op")
	if ratio > target {
		b.Errorf("a deploy on the busy node takes %.2f of the empty node's time, want at most %g", ratio, target)
	}
}

// startRunning runs the node's host until the test ends. It opens another, because a host can start its registry proxy only once.
func (n *node) startRunning() {
	n.closeHost()
	opened, err := host.Open(n.config, n.layout, testLog(n.t))
	check(n.t, err)
	opened.UseWaits(&n.waits)
	n.host = opened
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { assertEqual(n.t, "Run", n.host.Run(ctx), nil) })
	n.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
}

// occupy runs a host with the given number of modules, of which three never finish their updates. It returns their resources.
func (n *node) occupy(b *testing.B, modules int) (resources []schema.Resource) {
	stalledImage := n.pushUniqueImage("modules/app/stalled")
	n.front = registrytest.NewFront(b, n.registry)
	n.front.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if !strings.HasPrefix(r.URL.Path, "/v2/modules/app/stalled/") {
			pass.ServeHTTP(w, r)
			return
		}
		select {
		case <-r.Context().Done():
		case <-b.Context().Done():
		}
	}
	for i := range modules - 3 {
		resources = append(resources, n.appContainer(fmt.Sprintf("m%d/web", i), "idle"))
	}
	stubborn := n.appContainer("stubborn/web", "stubborn")
	stubborn.StopTimeout = 600
	n.deploy(append(slices.Clone(resources), stubborn)...)
	n.startRunning()
	testenv.Eventually(b, 10*time.Minute, "the modules run", func() bool { return n.host.Report(b.Context()).Applied == n.gen })
	id := n.inspectContainer(stubborn.ID).ID
	b.Cleanup(func() { check(b, n.engine.Remove(context.Background(), id)) }) // or the teardown would wait for its stop timeout

	hanging, stalled := n.appContainer("hanging/web", "idle"), n.appContainer("stalled/web", "idle")
	hanging.Health = hangingCheck(b, 0)
	stalled.Image = stalledImage
	stubborn.Command = []string{"idle"}
	resources = append(resources, hanging, stalled, stubborn)
	n.deploy(resources...)
	eventually(b, "three modules wait", func() bool { return len(n.host.Report(b.Context()).Waits()) == 3 })
	return resources
}

// timeDeploy returns how long a new version of one module takes, from its declaration to its outcome.
func (n *node) timeDeploy(others ...schema.Resource) time.Duration {
	web := n.appContainer("shop/web", "run")
	web.Env = map[string]string{"VERSION": fmt.Sprint(n.gen)}
	started := time.Now()
	n.deploy(append(slices.Clone(others), web)...)
	for n.moduleOutcome("shop") != host.OutcomeApplied {
		if time.Since(started) > testenv.Timeout {
			n.t.Fatalf("outcome of shop = %q, want applied", n.moduleOutcome("shop"))
		}
		time.Sleep(50 * time.Millisecond) // the resolution of the measurement
	}
	return time.Since(started)
}
