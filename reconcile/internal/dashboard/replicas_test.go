package dashboard_test

import (
	"html"
	"net/http"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestActionsAndLogsReachTheReplicas(t *testing.T) {
	m := newRunningMesh(t)
	m.Hold(m.commit("shop", "Open the shop", 0))
	root := signIn(m.Mesh, "root", admin)
	release := func(path, wantReady string) {
		t.Helper()
		root.submit(root.get(path)).wantStatus(http.StatusSeeOther)
		m.awaitRelease(reconciletest.Do(m.Mesh, api.ReleaseList, api.ReleaseListIn{Module: "shop"}).Releases[0])
		root.open("/modules/shop").await("page", wantReady)
	}
	release("/modules/shop/deploy", "1/1 ready")
	root.get("/modules/shop/deploy").wantText("shop is up to date").wantNoText(`id="confirm"`)
	root.get("/modules/shop/scale?replicas=4").wantText("no node for 1 of 4 replicas")
	release("/modules/shop/scale?replicas=3", "3/3 ready")

	wantRestarts := func(want string) {
		t.Helper()
		m.locked(func() {
			if got := strings.Join(m.restarted, " "); got != want {
				t.Errorf("restarted nodes = %q, want %q", got, want)
			}
			m.restarted = nil
		})
	}
	restart := root.get("/modules/shop/restart").wantText("restart shop on n3")
	root.submit(restart).wantStatus(http.StatusSeeOther)
	root.submit(restart).wantStatus(http.StatusSeeOther)
	wantRestarts("n1 n2 n3")
	m.locked(func() { m.stuck = "n2" })
	restart = root.get("/modules/shop/restart")
	for range 2 {
		root.submit(restart).wantStatus(http.StatusConflict).wantText("failed on n2: shop/run: unhealthy", "1 node skipped")
	}
	wantRestarts("n1 n2")

	m.locked(func() { m.log = []string{"\x1b[32mfirst\x1b[0m", markup} })
	logs := root.open("/modules/shop/logs")
	logs.await("page", "n3 shop/run</b> "+html.EscapeString(markup))
	m.locked(func() { m.log = append(m.log, "last") })
	var page string
	for strings.Count(page, "</b> last") < len(nodeNames) {
		page = logs.await("page", "last")
	}
	if strings.Count(page, "</b> first<") != len(nodeNames) || strings.Contains(page, markup) {
		t.Errorf("want each replica's lines once, as plain text:\n%s", page)
	}

	release("/modules/shop/scale?replicas=0", "Stopped")
}
