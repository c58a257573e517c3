package routing_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestLongApplyRefusesDuplicateHostName(t *testing.T) {
	const assigned = `"assignments": [{"module": "api", "node": "n2"}]`
	m, ctx := newMesh(t), t.Context()
	m.build("shop", shopHost, "")
	m.build("api", shopHost, "/api")
	document := func(fields string) api.StateIn {
		return api.StateIn{File: "mesh.json", Document: []byte(`{"schema": 1, ` + fields + `}`)}
	}
	wantRefusal := func(fields string) {
		t.Helper()
		_, err := api.StatePlan.Do(ctx, m, document(fields))
		wantError(t, err, "host name "+shopHost+" belongs to shop")
		_, err = api.StateApply.Do(ctx, m, api.StateApplyIn{StateIn: document(fields)})
		wantError(t, err, "host name "+shopHost+" belongs to shop")
		if got := must(inventory.AssignmentsTo(ctx, m.Pool, "api")); len(got) > 0 {
			t.Fatalf("assignments of api = %v, want none", got)
		}
	}

	wantRefusal(`"assignments": [{"module": "shop", "node": "n1"}, {"module": "api", "node": "n2"}]`)
	m.assign("shop", "n1")
	wantRefusal(assigned)
	m.deploy("shop")
	wantRefusal(assigned)
	wantRefusal(`"placements": [{"module": "api", "replicas": 2}]`)

	shared := document(assigned + `, "shared-hosts": [{"host": "` + shopHost + `", "modules": ["api", "shop"]}]`)
	reconciletest.Do(m.Mesh, api.StateApply, api.StateApplyIn{StateIn: shared, Hash: reconciletest.Do(m.Mesh, api.StatePlan, shared).Hash})
}
