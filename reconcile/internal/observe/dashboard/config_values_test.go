package dashboard_test

import (
	"maps"
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestVariableFieldsAreLiteralAndPastedFilesLoseNothing(t *testing.T) {
	t.Parallel()
	const value = ` pa$$word $a ${b} "c" 'd' # e `
	m, root := newShop(t, 1)
	root.fill("/modules/shop/config/import", "env", "KEY=pa$$word").wantInvalid("env").wantText("dropped from KEY;").wantNoText("pa$")
	for _, plan := range []response{
		root.fill("/modules/shop/config/set", "name", "FIELD", "value", value, "plain", "on"),
		root.fill("/modules/shop/config/import", "env", "APP_NAME='pa$$word'\r\nPASTED=\"${APP_NAME}\"\r\n", "plain", "on"),
	} {
		root.submit(plan).wantStatus(http.StatusSeeOther)
	}
	root.finish(root.get("/modules/shop/apply"))
	node := reconciletest.Do(m.Mesh, api.ModuleShow, api.ModuleRef{Module: "shop"}).Replicas.Nodes[0].Node
	pushed, err := delivery.ReadPushed(t.Context(), m.Pool, node)
	if err != nil {
		t.Fatal(err)
	}
	env := map[string]string{}
	for _, r := range pushed.Declaration().Resources {
		maps.Copy(env, r.Env)
	}
	if env["FIELD"] != value || env["PASTED"] != "pa$$word" {
		t.Errorf("env = %q, want FIELD = %q and PASTED = pa$$word", env, value)
	}
}
