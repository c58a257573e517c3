package routing_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestReleaseHasURLsOnlyIfTheModuleIsServed(t *testing.T) {
	m := newMesh(t)
	wantURLs := func(action string, r api.Release, want int) {
		t.Helper()
		if len(r.URLs) != want {
			t.Errorf("URLs after the %s = %q, want %d", action, r.URLs, want)
		}
	}
	setStopped := func(stopped bool) api.Release {
		return m.finish(reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: &stopped}))
	}
	m.build("shop", shopHost, "")
	wantURLs("deploy", m.deploy("shop", "n1"), 1)
	wantURLs("stop", setStopped(true), 0)
	wantURLs("start", setStopped(false), 1)
	reconciletest.Do(m.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n1"})
	wantURLs("removal", m.deploy("shop"), 0)
}
