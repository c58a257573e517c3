package lab

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
)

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
