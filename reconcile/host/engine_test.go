package host_test

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestAnEngineKilledInTheMiddleOfAPassIsWorkedWithAgain(t *testing.T) {
	t.Parallel()
	docker := testenv.NewPrivateEngine(t)
	n := newNodeOn(t, docker.Address)
	version := func(v string) []schema.Resource {
		server := schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}}
		still := server
		still.ID, server.Env = "m/still", map[string]string{"V": v}
		return []schema.Resource{still, server}
	}
	n.mustApply(version("first")...)
	still := n.container("m/still")
	for _, point := range []host.Point{host.PointCreated, host.PointSetAside, host.PointStarted} {
		fault := sync.OnceFunc(func() { docker.Restart(t) })
		n.config.Fault = func(p host.Point) {
			if p == point {
				fault()
			}
		}
		n.restart()
		check(t, n.host.Accept("next", encode(t, n.declaration(version(string(point))...))))
		var outcome, cause string
		eventually(t, "it is applied after "+string(point), func() bool {
			outcome, cause, _ = n.host.Converge(t.Context())
			return outcome == host.OutcomeApplied
		})
		t.Log(point, cause)
		containers, err := n.engine.List(context.Background(), map[string]string{engine.LabelNode: n.name})
		check(t, err)
		if len(containers) != 2 || !containers[0].Running() || !containers[1].Running() {
			t.Errorf("after %s there are %+v", point, containers)
		}
		if now := n.container("m/still"); now.ID != still.ID {
			t.Errorf("after %s what did not change was made anew", point)
		}
	}
}

// hangingUp lets so much of an answer through.
type hangingUp struct {
	http.ResponseWriter
	left int
}

func (w *hangingUp) Write(p []byte) (int, error) {
	if w.left -= len(p); w.left < 0 {
		panic(http.ErrAbortHandler)
	}
	return w.ResponseWriter.Write(p)
}

func TestAPullThatBreaksOffKeepsWhatRunsAndIsTriedAgain(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, testenv.NewPrivateEngine(t).Address)
	var broken atomic.Bool
	front := registrytest.NewFront(t, n.registry)
	front.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if broken.Load() && r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/blobs/") {
			w = &hangingUp{ResponseWriter: w, left: 100 << 10}
		}
		pass.ServeHTTP(w, r)
	}
	n.front = front
	server := n.app("m/c", "run")
	n.mustApply(server)
	before := n.container("m/c")
	// Of another app, so that the engine has none of it.
	layout := n.layoutOf(map[string]string{"app*": app(t), "more": strings.Repeat(n.name, 100_000)})
	server.Image = n.pushLayout("modules/app/next", layout)
	broken.Store(true)
	outcome, cause := n.apply(server)
	if outcome != host.OutcomeFailed || !strings.HasPrefix(cause, "m/c: pull ") {
		t.Errorf("outcome %s: %s", outcome, cause)
	}
	if now := n.container("m/c"); now.ID != before.ID || !now.Running() {
		t.Errorf("what ran is %+v", now)
	}
	if r := n.phase("m/c"); r.Phase != host.PhaseRunning || !strings.Contains(r.Message, "pull ") {
		t.Errorf("reported as %+v", r)
	}
	broken.Store(false)
	if outcome, cause := n.converge(); outcome != host.OutcomeApplied {
		t.Errorf("outcome %s: %s", outcome, cause)
	}
	if now := n.container("m/c"); digestOf(now.Reference) != digestOf(server.Image) {
		t.Errorf("it runs %s, want %s", now.Reference, server.Image)
	}
}

func TestTheLifeOfAContainerOnEveryEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		n := newNodeOn(t, address)
		server := schema.Resource{ID: "m/c", Type: schema.TypeContainer, Image: n.image, Command: []string{"run"}}
		n.mustApply(server)
		first := n.container("m/c")
		server.Env = map[string]string{"V": "2"}
		n.mustApply(server)
		second := n.container("m/c")
		if second.ID == first.ID || second.Policy != "always" {
			t.Errorf("the first was %+v, the second is %+v", first, second)
		}
		server.Command = []string{"exit", "3"}
		if outcome, cause := n.apply(server); outcome != host.OutcomeRolledBack || !strings.Contains(cause, "words before the end") {
			t.Errorf("outcome %s: %s", outcome, cause)
		}
		if now := n.container("m/c"); now.ID != second.ID || !now.Running() || now.Policy != "always" {
			t.Errorf("the second is not back: %+v", now)
		}
		check(t, n.engine.Stop(t.Context(), second.ID))
		n.converge()
		if now := n.container("m/c"); now.ID != second.ID || !now.Running() {
			t.Errorf("one that was stopped is not started again: %+v", now)
		}
		containers, err := n.engine.List(t.Context(), map[string]string{engine.LabelNode: n.name})
		check(t, err)
		if len(containers) != 1 {
			t.Errorf("there are %+v", containers)
		}
	})
}

func TestALongLineOfALogIsOneLine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		n := newNodeOn(t, address)
		n.mustApply(n.app("m/c", "wide", "100000"))
		var lines []string
		check(t, n.engine.Logs(t.Context(), engine.Name(n.name, "m/c"), time.Time{}, 0, func(at time.Time, line string) {
			if lines = append(lines, line); at.IsZero() {
				t.Error("it has no time")
			}
		}))
		if len(lines) != 2 || lines[0] != "started [wide 100000]" || lines[1] != strings.Repeat("x", 100000) {
			t.Errorf("%d lines, the last of %d bytes with %d others in it", len(lines), len(lines[len(lines)-1]), len(strings.ReplaceAll(lines[len(lines)-1], "x", "")))
		}
	})
}
