package releases_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestFailedReleaseRestoresWhatItsRequestChanged(t *testing.T) {
	l := newLab(t)
	l.Hold(reconciletest.Result(reconciletest.Manifest("blog", "1", func(m *schema.Manifest) {
		m.Settings = map[string]schema.Setting{"mode": {Type: "string"}}
		m.Resources[0].Env = map[string]string{"VERSION": "${mode}"}
	})))
	set := func(mode string) api.ReleaseIn {
		return api.ReleaseIn{Module: "blog", Place: &api.PlaceIn{Module: "blog", Replicas: new(4), Settings: map[string]string{"mode": mode}}}
	}
	wantUpToDate := func(mode string) {
		t.Helper()
		for _, a := range reconciletest.Do(l.Mesh, api.AssignmentList, api.None{}).Assignments {
			if a.Module == "blog" && a.Settings["mode"] != mode {
				t.Errorf("mode on %s = %q, want %q", a.Node, a.Settings["mode"], mode)
			}
		}
		if r := l.finish(l.deploy("blog"), api.ReleaseSucceeded); len(r.Steps) > 0 {
			t.Errorf("steps of the next deploy = %v, want none", r.Steps)
		}
	}
	l.finish(l.start(set("fine")), api.ReleaseSucceeded)
	l.broken = "n2 blog=bad"
	l.wantWarning(l.finish(l.start(set("bad")), api.ReleaseRolledBack), `the setting mode stays "fine"`)
	wantUpToDate("fine")

	l.finish(l.start(set("better")), api.ReleaseSucceeded)
	l.broken = "n2 blog=fine"
	l.finish(l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseRollback}), api.ReleaseRolledBack)
	wantUpToDate("better")

	t.Log("a pending setting outlasts a rollback")
	l.broken = ""
	reconciletest.Do(l.Mesh, api.PlacementPut, *set("pending").Place)
	l.finish(l.start(api.ReleaseIn{Module: "blog", Kind: api.ReleaseRollback}), api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=fine n2=fine n3=fine n4=fine")
	l.finish(l.deploy("blog"), api.ReleaseSucceeded)
	l.wantVersions("blog", "n1=pending n2=pending n3=pending n4=pending")
}
