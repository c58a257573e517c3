package dashboard_test

import (
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestModulePageShowsAddressProcessesAndPushPolicy(t *testing.T) {
	t.Parallel()
	m, base := reconciletest.Seeded(t, 3, 1), "/modules/"+liveModule
	root := signIn(m, "root", admin)
	root.get(base).wantText(`id="site" href="https://`+liveModule+`.example.org`, `id="process-`+reconciletest.SeededNode(0)+`/run"`, "run × 1")
	root.fill(base+"/processes", "count-run", "1").wantText("no count has changed")
	root.fill(base+"/processes", "count-run", "101").wantStatus(http.StatusBadRequest).wantText("from 0 to 100")

	root.get(base+"/settings").wantText("New commits wait for an operator", base+"/auto")
	root.confirm(root.fill(base+"/auto", "mode", api.AutoDeploy).wantText("every module of the repository")).wantText("New commits are built and deployed")
}
