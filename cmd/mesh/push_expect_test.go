package main

import (
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestPushExpectSendsTheReviewedPlanOrNothing(t *testing.T) {
	m := newShopMesh(t)
	m.run("place", "shop", "--replicas", "3").wantExit(exitDone)
	review := func() api.PlanOut { return decodeOutput[api.PlanOut](m.run("plan", "-o", "json")) }
	m.run("plan").wantStdout("plan hash: " + review().Hash + "\n")
	m.change("push --behind --expect "+review().Hash, "n1=1 n2=1 n3=1")

	m.Hold(shopBuild("2"))
	pushed := m.Node("n1").Pushed
	for name, change := range map[string]func(){
		"another build":    func() { m.Hold(shopBuild("3")) },
		"a config change":  func() { m.run("config", "set", "shop", "THEME=dark").wantExit(exitDone) },
		"one changed node": func() { m.run("assign", "other", "--node", "n3").wantExit(exitDone) },
	} {
		reviewed := review()
		change()
		m.run("push", "--behind", "-y", "--expect", reviewed.Hash).wantExit(exitBlocked).wantStderr("nothing was pushed")
		// The change can also come between the command's own plan and its push.
		_, err := api.DeliveryPush.Do(t.Context(), m.Mesh, api.PushIn{Plans: pushes.PlanHashesByNode(reviewed.Nodes), Exact: true})
		if now := m.Node("n1").Pushed; !api.HasCode(err, api.CodeBlocked) || now != pushed {
			t.Errorf("after %s: error = %v, generation = %d; want a refusal and %d", name, err, now, pushed)
		}
	}
	m.run("push", "--behind", "-y", "--expect", "").wantExit(exitUsage)
	m.run("node", "suspend", "n3").wantExit(exitDone)
	m.change("push --behind --expect "+review().Hash, "n1=3 n2=3 n3=1")
}
