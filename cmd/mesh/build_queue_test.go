package main

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestQueuedBuildShowsWhatItWaitsFor(t *testing.T) {
	m := newMesh(t)
	for _, module := range []string{"slow", "next", "quick"} {
		m.Source(module, "1")
	}
	blocked := make(chan struct{})
	unblock := sync.OnceFunc(func() { close(blocked) })
	defer unblock()
	m.startFakeBuilder("n1", func(module string) schema.Result {
		<-blocked
		return builtResult(module, "1", nil)
	})
	reconciletest.Do(m.Mesh, api.BuildRequest, api.BuildRequestIn{Modules: []string{"slow"}})
	m.runUntil(func(r result) bool { return strings.Contains(r.stdout, "running") }, "builds")
	next := reconciletest.Do(m.Mesh, api.BuildRequest, api.BuildRequestIn{Modules: []string{"next"}}).Builds[0]

	const want = "queued at position 2, waiting for a builder (busy with slow)"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m.runWithInput(ctx, "", triggerWriter{want, cancel}, "build", "quick", "--timeout=1m").wantExit(exitInterrupted).wantStderr("quick        " + want)
	for _, command := range []string{"status", "status quick", "builds", "builds show quick"} {
		m.run(strings.Fields(command)...).wantExit(exitDone).wantStdout(want)
	}

	reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "developer", Grants: []api.Grant{{Role: "deployer", Scope: "module/next"}}})
	watched, err := api.BuildWatch.Do(t.Context(), m.As("developer"), api.BuildWatchIn{IDs: []string{next.ID}, Cursor: -1})
	const anonymous = "queued at position 1, waiting for a builder (busy with another build)"
	if err != nil || len(watched.Builds) != 1 || watched.Builds[0].DescribeState() != anonymous {
		t.Errorf("an operator of one module sees %+v, %v, want %q", watched.Builds, err, anonymous)
	}

	m.runWithInput(t.Context(), "", triggerWriter{want, unblock}, "build", "quick", "--timeout=1m").wantExit(exitDone).wantStdout("built     quick")
}
