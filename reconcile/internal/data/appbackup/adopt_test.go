package appbackup

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/schema"
)

// newMeshBehindAMove returns a mesh that has just been restored from a backup taken before shop moved to n4 with its data.
func newMeshBehindAMove(t *testing.T) *mesh {
	m := newMesh(t)
	m.serving = true
	restoreMesh := m.backUpMesh()
	m.wantEnd(do(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n4", Provider: "postgres@n4"}), api.RunSucceeded)
	restoreMesh()
	return m
}

func (m *mesh) wantPushRefused(part string, nodes ...string) {
	m.t.Helper()
	pushes := m.pushBehind()
	for _, node := range nodes {
		refused := func(p api.NodePush) bool {
			return p.Node == node && p.State == api.PushConflict && strings.Contains(p.Message, part)
		}
		if !slices.ContainsFunc(pushes, refused) {
			m.t.Errorf("pushes = %+v, want that to %s refused with %q", pushes, node, part)
		}
	}
}

func (m *mesh) pushUntilApplied() {
	m.t.Helper()
	m.pushBehind()
	m.settle()
	m.pushBehind() // revokes the logins that the first push has replaced
	m.settle()
	if behind := do(m, api.DeliveryPlan, api.PlanIn{Behind: true}).Nodes; len(behind) > 0 {
		m.t.Fatalf("nodes are still behind: %+v", behind)
	}
}

func TestRestoredMeshKeepsTheDataThatHasMoved(t *testing.T) {
	m := newMeshBehindAMove(t)
	m.wantPushRefused("has not reported since the mesh was recovered", "n1", "n2", "n3")
	m.tick()
	m.wantPushRefused("mesh backup adopt shop", "n1", "n2", "n3", "n4")
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}, "database shop on postgres@n4 and files on n4")
	wantError(m, api.DatabaseUse, api.DatabaseUseIn{Module: "shop", Provider: "postgres@n4"}, "after the mesh's backup")
	plan := do(m, api.DeliveryPlan, api.PlanIn{Nodes: []string{"n1"}}).Nodes[0]
	startsShop := slices.ContainsFunc(plan.Changes, func(c api.Change) bool { return c.Resource == "shop/server" })
	isAhead := slices.ContainsFunc(plan.Warnings, func(w api.PlanWarning) bool { return strings.Contains(w.Message, "ahead of the mesh's backup") })
	if !startsShop || !isAhead || len(plan.Blocked) != 1 || plan.Blocked[0].Reason != "DataAhead" {
		t.Errorf("plan = %+v, want it to list the start of shop, and the node as ahead and held back", plan)
	}
	findings, err := selfCheck(t.Context(), m.Context())
	if m.check(err); !slices.ContainsFunc(findings, func(f api.Finding) bool { return f.Check == "backup.ahead" }) {
		t.Errorf("findings = %+v, want backup.ahead", findings)
	}

	do(m, api.BackupAdopt, api.AdoptIn{Module: "shop"})
	m.log = nil
	if m.pushUntilApplied(); slices.Contains(m.log, "n4 stop shop") {
		t.Errorf("the hosts did %q, want shop to keep running", m.log)
	}
	m.wantLayout("postgres@n2 postgres@n4 shop@n4 worker@n3 database@n4")
	m.wantNoLostWrites()
	m.wantSuperseded("postgres@n2")
}

func TestRestoredMeshLearnsOfAMoveFromTheDatabasesNode(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1"))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	restoreMesh := m.backUpMesh()
	m.wantEnd(do(m, api.BackupMove, moveDatabase), api.RunSucceeded)
	restoreMesh()
	m.hosts["n1"].declared = schema.Declaration{} // a new machine
	m.hosts["n1"].running = parts.Set{Node: "n1"}
	m.setFault("n1", frozen)
	m.tick()
	m.wantPushRefused("mesh backup adopt shop", "n1")
}

func TestRestoredMeshReturnsToTheOlderCopyOnlyOnRequest(t *testing.T) {
	m := newMeshBehindAMove(t)
	m.tick()
	if out := do(m, api.BackupAdopt, api.AdoptIn{Module: "shop", Older: true}); out.Kept != "database shop on postgres@n2 and files on n1" {
		t.Errorf("choice = %+v, want the copy on n1 and n2", out)
	}
	m.pushUntilApplied()
	m.wantLayout(original)
	m.wantSuperseded("postgres@n4")
	wantError(m, api.BackupAdopt, api.AdoptIn{Module: "shop"}, "no node reports newer data")
}

func (m *mesh) wantSuperseded(provider string) {
	m.t.Helper()
	if got := do(m, api.DatabaseList, api.None{}).Superseded; len(got) != 1 || got[0].Provider != provider || got[0].Superseded.IsZero() {
		m.t.Errorf("superseded databases = %+v, want the one on %s", got, provider)
	}
}
