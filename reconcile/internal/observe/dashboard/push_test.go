package dashboard_test

import (
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestPushOfANodeShowsItsProgress(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "Open the shop", 0))
	reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n1"})
	root := signIn(m.Mesh, "root", admin)
	root.finish(root.get("/nodes/n1/push").wantText("<h2>shop</h2>"))
	root.get("/modules/shop").wantText("1/1 ready")

	reconciletest.Do(m.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n1"})
	root.get("/").wantText("1 to remove").wantNoText("1/0")
	root.get("/push").wantText("remove</dt><dd>container shop/run on n1")
}

func TestPushAppliesOnlyTheReviewedPlan(t *testing.T) {
	m, root := newShop(t, 3)
	m.Hold(m.commit("shop", "reviewed", 0))
	hash := reconciletest.Do(m.Mesh, api.DeliveryPlan, api.PlanIn{Behind: true, Modules: true}).Hash
	reviewed := root.get("/push").wantText(hash, "reviewed", "shop/run on n1, n2, n3")
	m.Hold(m.commit("shop", markup, 0))
	current := root.submit(reviewed).wantStatus(http.StatusConflict).wantText("The plan changed", "onerror").wantNoText(markup)
	if n := queryValue[int](m.Mesh, `SELECT count(*) FROM mesh.releases`); n != 1 {
		t.Errorf("releases = %d, want only the first deploy", n)
	}
	root.finish(current)
	m.wantDeployed("shop", markup)
	m.commit("shop", "unbuilt", 0)
	root.get("/push").wantText("would change nothing", "not built yet: shop").wantNoText(`id="confirm"`)
}

func TestPushReportsAFailureAndOffersARetry(t *testing.T) {
	m, root := newShop(t, 3)
	m.Hold(m.commit("shop", "broken", 0, crashes("panic: "+markup)))
	progress := root.submit(root.get("/push")).wantStatus(http.StatusSeeOther).location()
	root.open(progress).await("page", "Review what remains")
	root.get(progress).wantText("shop v2", "rolled back", "panic: ").wantNoText(markup)
	signIn(m.Mesh, "viewer", api.Grant{Role: "viewer"}).get(progress).wantText("shop v2").wantNoText("panic: ", `href="/push"`)
	signIn(m.Mesh, "limited", api.Grant{Role: "deployer", Scope: "module/other"}).get(progress).wantStatus(http.StatusForbidden)
	retry := root.get("/push").wantText("shop is held back").linkWith("retry=1")
	root.get(retry).wantText("<h2>shop</h2>", `id="confirm"`)
}

func TestPushWarnsOfANodeWhoseDeclarationCannotBeComputed(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "first", 0))
	reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n1"})
	_, err := m.Pool.Exec(t.Context(), `ALTER TABLE mesh.node_state ADD CHECK (node <> 'n2') NOT VALID`)
	if err != nil {
		t.Fatal(err)
	}
	reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n2"})
	signIn(m.Mesh, "root", admin).get("/push").wantText("not in this push: cannot compute the declaration of n2", `id="confirm"`)
}

func TestPushSkipsASuspendedNodeAndCanBeCancelled(t *testing.T) {
	m, root := newShop(t, 3)
	m.Hold(m.commit("shop", "second", 0))
	reconciletest.Do(m.Mesh, api.NodeSuspend, api.NodeSuspendIn{Node: "n3", Suspended: true, Reason: "a new disk"})
	root.get("/nodes/n3/push").wantText("pushes are suspended").wantNoText(`id="confirm"`)
	resume := m.pauseHosts()
	progress := root.submit(root.get("/push").wantText("n3 is skipped").wantNoText("shop on n3")).wantStatus(http.StatusSeeOther).location()
	root.confirm(root.get(progress + "/cancel"))
	resume()
	root.open(progress).await("page", "Review what remains")
	root.get(progress).wantText("cancelled by root")
	m.wantDeployed("shop", "first")
}
