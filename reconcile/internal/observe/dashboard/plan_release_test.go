package dashboard_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestPlanOutlastsTheDeployOfAnotherModule(t *testing.T) {
	t.Parallel()
	m := newRunningMesh(t)
	m.Hold(
		m.commit("clock", "first", 0, func(m *schema.Manifest) { m.Provides = []schema.Provision{{Name: "time", Scope: "mesh", Port: 123}} }),
		m.commit("shop", "first", 0, func(m *schema.Manifest) { m.Requires = []schema.Requirement{{Name: "time"}} }),
	)
	for _, module := range []string{"clock", "shop"} {
		reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{Module: module, Node: "n1"})
	}
	root := signIn(m.Mesh, "root", admin)
	plan := root.get("/modules/shop/deploy").wantText("prepare clock")
	m.awaitRelease(reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "clock"}))
	root.get("/modules/shop/deploy").wantNoText("prepare clock")
	root.finish(plan)
}

func TestConfigChangeKeepsTheDeployedBuild(t *testing.T) {
	t.Parallel()
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "deployed", 0, func(m *schema.Manifest) { m.BuildVariables = []string{} }))
	m.deploy("shop", 1)
	m.Hold(m.commit("shop", "only built", 0))
	reconciletest.Do(m.Mesh, api.ConfigChange, api.ConfigChangeIn{Module: "shop", Set: map[string]string{"COLOUR": "red"}, Plain: true})
	root := signIn(m.Mesh, "root", admin)
	root.finish(root.get("/modules/shop/apply").wantText("config COLOUR").wantNoText("only built"))
	if got := reconciletest.Do(m.Mesh, api.ModuleShow, api.ModuleRef{Module: "shop"}).Deployed.Commit.Subject; got != "deployed" {
		t.Errorf("deployed commit = %q, want %q", got, "deployed")
	}
	reconciletest.Do(m.Mesh, api.ConfigChange, api.ConfigChangeIn{Module: "shop", Set: map[string]string{"VITE_API": "/v2"}})
	root.get("/modules/shop/apply").wantText("build the deployed commit again", "VITE_API").wantNoText("only built")
}
