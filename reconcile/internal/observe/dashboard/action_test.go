package dashboard_test

import (
	"net/http"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestRepeatedSubmissionStartsOneRelease(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 3, 6)
	root := signIn(m, "root", admin)
	plan := root.get("/modules/"+liveModule+"/rollback").wantText("release version 2", "release version 1", "deploy "+liveModule+" on node-0000")

	responses := make([]response, 4)
	var clicks sync.WaitGroup
	for i := range responses {
		clicks.Go(func() { responses[i] = root.submit(plan) })
	}
	clicks.Wait()
	for _, r := range responses {
		if got, want := r.wantStatus(http.StatusSeeOther).location(), responses[0].location(); got != want {
			t.Errorf("location = %s, want %s", got, want)
		}
	}
	m.DropQueuedWork()
	otherController := &client{t, m.Handler(), root.cookies}
	otherController.submit(plan).wantStatus(http.StatusConflict)

	if n := queryValue[int](m, `SELECT count(*) FROM mesh.releases WHERE status->>'by' = 'root'`); n != 1 {
		t.Errorf("releases = %d, want 1", n)
	}
	root.get(responses[0].location()).wantText("rollback", "by root")
	root.get("/audit?q=root").wantText("releases/start", "module/"+liveModule)
}

func TestStalePlanIsReplacedAndNotApplied(t *testing.T) {
	t.Parallel()
	m := newSeededMesh(t, 4, 6)
	root := signIn(m.Mesh, "root", admin)
	rollback := root.get("/modules/" + liveModule + "/rollback").wantNoText("node-0003")
	build := root.get("/modules/"+unbuiltModule+"/build").wantText("Last seen commit", "the head of the branch").wantNoText("<dt>Version")

	reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{Module: liveModule, Node: "node-0003"})
	m.Source(unbuiltModule, "newer")
	m.DropQueuedWork()
	before := m.changes()
	rollback = root.submit(rollback).wantStatus(http.StatusConflict).wantText("nothing was applied", "node-0003")
	build = root.submit(build).wantStatus(http.StatusConflict).wantText("nothing was applied", reconciletest.Hex40(unbuiltModule + "newer")[:7])
	if after := m.changes(); after != before {
		t.Errorf("the mesh has %s, want %s", after, before)
	}
	root.submit(rollback).wantStatus(http.StatusSeeOther)
	root.submit(build).wantStatus(http.StatusSeeOther)
}

func TestApprovalNeedsAnotherOperator(t *testing.T) {
	t.Parallel()
	m := newSeededMesh(t, 2, 1)
	path := "/approvals/" + m.batch + "/approve"
	requester := signIn(m.Mesh, "anna", admin)
	requester.get("/approvals").wantNoText(path)
	requester.get(path).wantText("another operator must approve it").wantNoText(`id="confirm"`)

	root := signIn(m.Mesh, "root", admin)
	root.get("/approvals").wantText(path)
	root.submit(root.get(path).wantText("run node.prune on node-0001", "disks are filling up")).wantStatus(http.StatusSeeOther)
	root.get("/approvals").wantText("approved", "1 of 1").wantNoText(path)
}
