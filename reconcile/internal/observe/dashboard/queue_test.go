package dashboard_test

import (
	"strconv"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestPagesShowVersionsAndQueuePositions(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 3, 6) // nothing advances its builds and releases
	root := signIn(m, "root", admin)
	root.get("/modules/"+liveModule+"/releases").wantText(">v3</a>", "Roll back to v1")

	build := reconciletest.Do(m, api.BuildRequest, api.BuildRequestIn{Modules: []string{liveModule}}).Builds[0]
	for _, path := range []string{"/builds", "/builds/" + build.ID, "/modules/" + liveModule} {
		root.get(path).wantText("position 1, waiting for a builder")
	}

	reconciletest.Do(m, api.ReleaseStart, api.ReleaseIn{Module: liveModule})
	queued := reconciletest.Do(m, api.ReleaseStart, api.ReleaseIn{Module: liveModule})
	root.get("/modules/"+liveModule+"/releases/"+strconv.FormatInt(queued.ID, 10)).
		wantText("<h2>"+liveModule+" v5</h2>", "position 2, waiting for "+liveModule+" v4")
}
