package capacity_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

func poolWithModules(name, modules string) api.Pool {
	return api.Pool{Name: name, Policy: map[string]json.RawMessage{api.PolicyModules: json.RawMessage(modules)}}
}

// expectAgents compares the assignments of the module agent, each as NODE:POOL.
func (m *mesh) expectAgents(when string, want ...string) {
	m.t.Helper()
	m.Settle()
	var got []string
	for _, a := range mustCall(m, api.AssignmentList, api.None{}).Assignments {
		if a.Module == "agent" {
			got = append(got, a.Node+":"+a.Pool)
		}
	}
	expectEqual(m.t, when, got, want)
}

func TestPoolModulesFollowItsNodes(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.recordBuild("agent", nil)
	m.addNode("n1", 0, nil)
	label := func(rack string) {
		mustCall(m, api.NodeLabel, api.NodeLabelIn{Node: "n1", Labels: map[string]string{"rack": rack}})
	}
	rack, gpus := poolWithModules("rack", `["agent"]`), poolWithModules("gpus", `["agent"]`)
	rack.Where, gpus.Class = map[string]string{"rack": "b"}, "gpu"
	mustCall(m, api.PoolPut, rack)
	mustCall(m, api.PoolPut, gpus)
	m.expectAgents("empty pools")
	m.addNode("n2", 1, nil)
	m.expectAgents("a node joins", "n2:gpus")
	m.setInventory("n2", schema.InventoryDevices, []schema.Device{})
	m.sendReports()
	m.expectAgents("its GPU fails", "n2:gpus")
	mustCall(m, api.PoolPut, poolWithModules("whole", `["agent"]`))
	mustCall(m, api.PoolArchive, api.PoolRef{Name: "gpus"})
	m.expectAgents("another pool takes over", "n1:whole", "n2:whole")
	label("b")
	mustCall(m, api.PoolPut, api.Pool{Name: "whole"})
	m.expectAgents("a pool loses its modules", "n1:rack")

	unassign := api.UnassignIn{Module: "agent", Node: "n1"}
	expectAPIError(m, api.AssignmentRemove, unassign, api.CodeConflict, "the pool rack would assign it again")
	mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"agent"}})
	m.expectAgents("drained")
	mustCall(m, api.NodeUncordon, api.NodeRef{Node: "n1"})
	m.expectAgents("uncordoned", "n1:rack")
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "agent", Node: "n1"})
	label("c")
	m.expectAgents("an operator's assignment stays", "n1:")
	label("b")
	mustCall(m, api.AssignmentRemove, unassign)
	m.expectAgents("returned to the pool", "n1:rack")
	label("c")
	m.expectAgents("the node leaves")
}

func TestPoolModulesAreChecked(t *testing.T) {
	t.Parallel()
	closed := "n1"
	m := newMesh(t, func(s *setup) {
		s.more = []extension.Extension{iam.Extension()}
		s.parts = []extension.Part{extension.Scheduler(placement.Define(placement.Hooks{
			ID: "rule", Admit: func(_ context.Context, r placement.Request, _ placement.Admission) error {
				if r.Node == closed {
					return errors.New("not here")
				}
				return nil
			},
		}))}
	})
	good := m.recordBuild("agent", nil)
	m.addNode("n1", 0, nil)
	m.addNode("n2", 0, nil)
	expectAPIError(m, api.PoolPut, poolWithModules("all", `"agent"`), api.CodeInvalidInput, "must be a list")
	expectAPIError(m, api.PoolPut, poolWithModules("all", `["agnet"]`), api.CodeNotFound, "agnet")
	expectForbidden := func(path, body string) {
		_, err := m.Hosts[0].Invoke(t.Context(), extension.Caller{Name: "ann", Actions: []string{api.PoolPut.Action}}, path, []byte(body))
		if !strings.Contains(fmt.Sprint(err), "lacks permission "+api.AssignmentAdd.Action) {
			t.Errorf("%s %s without the permission to assign = %v, want a refusal", path, body, err)
		}
	}
	expectForbidden("pools/put", `{"name": "all", "policy": {"modules": ["agent"]}}`)

	reported := func() bool {
		return strings.Contains(fmt.Sprint(m.Hosts[0].SelfCheck(t.Context())), "pool all cannot assign agent to n1: rule: not here")
	}
	mustCall(m, api.PoolPut, poolWithModules("all", `["agent"]`))
	m.expectAgents("one node is refused", "n2:all")
	expectEqual(t, "reported", reported(), true)
	expectForbidden("pools/put", `{"name": "all"}`)
	expectForbidden("pools/archive", `{"name": "all"}`)
	m.exec(`UPDATE mesh.assignments SET pinned = $1, rolled_back = $2`, good, m.recordBuild("agent", nil))
	closed = ""
	m.advanceClockWithHeartbeats(time.Minute)
	m.expectAgents("retried", "n1:all", "n2:all")
	expectEqual(t, "nodes with the rollback's pin", m.queryInt(`SELECT count(*) FROM mesh.assignments WHERE pinned = $1`, good), 2)
	expectEqual(t, "still reported", reported(), false)
}
