package host_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongConvergeRecoversFromEngineRestart(t *testing.T) {
	t.Parallel()
	docker := testenv.NewPrivateEngine(t)
	n := newNodeOn(t, docker.Address)
	version := func(v string) []schema.Resource {
		server := schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}}
		unchanged := server
		unchanged.ID, server.Env = "m/still", map[string]string{"V": v}
		return []schema.Resource{unchanged, server}
	}
	n.mustApply(version("first")...)
	unchanged := n.inspectContainer("m/still")
	for _, point := range []host.Point{host.PointCreated, host.PointSetAside, host.PointStarted} {
		fault := sync.OnceFunc(func() { docker.Restart(t) })
		n.config.Fault = func(p host.Point) {
			if p == point {
				fault()
			}
		}
		n.restartHost()
		check(t, n.host.Accept("next", encodeJSON(t, n.nextDeclaration(version(string(point))...))))
		var outcome, cause string
		eventually(t, "the declaration is applied after an engine restart at "+string(point), func() bool {
			outcome, cause, _ = n.host.Converge(t.Context())
			return outcome == host.OutcomeApplied
		})
		t.Log(point, cause)
		containers, err := n.engine.List(context.Background(), map[string]string{engine.LabelNode: n.name})
		check(t, err)
		if len(containers) != 2 || !containers[0].Running() || !containers[1].Running() {
			t.Errorf("after %s, containers = %+v, want two running", point, containers)
		}
		if now := n.inspectContainer("m/still"); now.ID != unchanged.ID {
			t.Errorf("after %s, the unchanged container was recreated", point)
		}
	}
}

// abortingWriter aborts a response after a number of bytes.
type abortingWriter struct {
	http.ResponseWriter
	left int
}

func (w *abortingWriter) Write(p []byte) (int, error) {
	if w.left -= len(p); w.left < 0 {
		panic(http.ErrAbortHandler)
	}
	return w.ResponseWriter.Write(p)
}

func TestLongInterruptedPullKeepsContainerAndIsRetried(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, testenv.NewPrivateEngine(t).Address)
	var broken atomic.Bool
	front := registrytest.NewFront(t, n.registry)
	front.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if broken.Load() && r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
			w = &abortingWriter{ResponseWriter: w, left: 100 << 10}
		}
		pass.ServeHTTP(w, r)
	}
	n.front = front
	server := n.appContainer("m/c", "run")
	n.mustApply(server)
	before := n.inspectContainer("m/c")
	// Use different content, so that the engine has no layer cached.
	layout := n.buildImageLayout(map[string]string{"app*": appBinary(t), "more": strings.Repeat(n.name, 100_000)})
	server.Image = n.pushOCILayout("modules/app/next", layout)
	broken.Store(true)
	outcome, cause := n.apply(server)
	if outcome != host.OutcomeFailed || !strings.HasPrefix(cause, "m/c: pull ") {
		t.Errorf("outcome = %s (%s), want a failed pull", outcome, cause)
	}
	if now := n.inspectContainer("m/c"); now.ID != before.ID || !now.Running() {
		t.Errorf("container = %+v, want the original one running", now)
	}
	if r := n.resourceStatus("m/c"); r.Phase != host.PhaseRunning || !strings.Contains(r.Message, "pull ") {
		t.Errorf("status = %+v, want running with the pull error", r)
	}
	broken.Store(false)
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("outcome = %s (%s), want applied", outcome, cause)
	}
	if now := n.inspectContainer("m/c"); digestOf(now.Reference) != digestOf(server.Image) {
		t.Errorf("image = %s, want %s", now.Reference, server.Image)
	}
}

func TestContainerLifecycleOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		n := newNodeOn(t, address)
		server := schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}}
		n.mustApply(server)
		first := n.inspectContainer("m/c")
		server.Env = map[string]string{"V": "2"}
		n.mustApply(server)
		second := n.inspectContainer("m/c")
		if second.ID == first.ID || second.Policy != "always" {
			t.Errorf("container before = %+v, after = %+v; want a new one with policy always", first, second)
		}
		server.Command = []string{"exit", "3"}
		if outcome, cause := n.apply(expectExit(server)); outcome != host.OutcomeRolledBack || !strings.Contains(cause, "words before the end") {
			t.Errorf("outcome = %s (%s), want rolled-back with the container's output", outcome, cause)
		}
		if now := n.inspectContainer("m/c"); now.ID != second.ID || !now.Running() || now.Policy != "always" {
			t.Errorf("container = %+v, want the second version restored", now)
		}
		check(t, n.engine.Stop(t.Context(), second.ID))
		n.converge()
		if now := n.inspectContainer("m/c"); now.ID != second.ID || !now.Running() {
			t.Errorf("the stopped container was not restarted: %+v", now)
		}
		containers, err := n.engine.List(t.Context(), map[string]string{engine.LabelNode: n.name})
		check(t, err)
		if len(containers) != 1 {
			t.Errorf("containers = %+v, want one", containers)
		}
	})
}

func TestLogsReassemblesLongLineOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		n := newNodeOn(t, address)
		n.mustApply(n.appContainer("m/c", "wide", "100000"))
		var lines []string
		eventually(t, "the engine has stored the output", func() bool {
			lines = nil
			check(t, n.engine.Logs(t.Context(), engine.Name(n.name, "m/c"), time.Time{}, 0, func(at time.Time, line string) {
				if lines = append(lines, line); at.IsZero() {
					t.Error("log line has no timestamp")
				}
			}))
			return strings.Count(strings.Join(lines, ""), "x") >= 100000
		})
		if len(lines) != 2 || lines[0] != "started [wide 100000]" || lines[1] != strings.Repeat("x", 100000) {
			last := lines[len(lines)-1]
			t.Errorf("got %d lines, the last with %d bytes, %d of them unexpected; want 2, 100000, 0",
				len(lines), len(last), len(strings.ReplaceAll(last, "x", "")))
		}
	})
}
