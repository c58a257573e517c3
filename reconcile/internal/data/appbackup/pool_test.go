package appbackup

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

func TestPoolModuleIsRemovedButNotMoved(t *testing.T) {
	m := newRemovableMesh(t)
	rack := map[string]string{"rack": "b"}
	do(m, api.NodeLabel, api.NodeLabelIn{Node: "n1", Labels: rack})
	do(m, api.PoolPut, api.Pool{Name: "rack", Where: rack, Policy: map[string]json.RawMessage{api.PolicyModules: json.RawMessage(`["shop"]`)}})
	wantError(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n4"}, "the pool rack would assign it again")

	m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop"}), api.OperationSucceeded)
	if left, err := inventory.AssignmentsTo(t.Context(), m.Store, "shop"); err != nil || len(left) > 0 {
		t.Errorf("assignments after the removal = %+v, %v; want none", left, err)
	}
}
