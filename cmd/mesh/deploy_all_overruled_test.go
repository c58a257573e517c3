package main

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestDeployAllRepeatsACommitThatABadOneOverruled(t *testing.T) {
	for name, c := range map[string]struct {
		alsoChange func(*commitMesh) // in the bad commit
		exit       int
		served     string
	}{
		"nothing of the bad commit remains": {func(*commitMesh) {}, exitDone, "shop=2/1 tools=1"},
		"another change is not rolled back": {func(m *commitMesh) { m.breakBuild("tools", "1", "") }, exitPartly, "shop=1 tools=1"},
		"it has changed mesh.json":          {func(m *commitMesh) { m.themes["shop"] = "2" }, exitPartly, "shop=1 tools=1"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newCommitMesh(t, "shop", "tools")
			m.failing.Store(new(func(d schema.Declaration) bool { return m.containerIn(d, "shop").Env["VERSION"] == "bad" }))
			m.writeApp("shop", "shop", "", `"VERSION": "2"`)
			good := m.commit()
			soaking := reconciletest.Do(m.Mesh, api.OperationDeployAll, api.DeployAllIn{Commit: good, SoakSeconds: new(3600)})
			m.awaitVersion("shop", "2")

			m.writeApp("shop", "shop", "", `"VERSION": "bad"`)
			c.alsoChange(m)
			bad := m.commit()
			for range 2 { // the second finds its version held back
				m.deploy(bad).wantExit(exitPartly)
			}
			if op := m.awaitEnd(soaking.ID); op.State != api.OperationFailed {
				t.Fatalf("state of the overruled deploy = %s, want failed", op.State)
			}

			m.deploy(good).wantExit(c.exit)
			m.wantServed(c.served)
		})
	}
}
