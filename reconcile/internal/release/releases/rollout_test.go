package releases_test

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// startRollout starts a rollout to all nodes that are behind and returns its ID.
func (m *mesh) startRollout(waveSize string, soak int) string {
	m.t.Helper()
	plans := map[string]string{}
	for _, plan := range mustCall(m, api.DeliveryPlan, api.PlanIn{Behind: true}).Nodes {
		plans[plan.Node] = plan.Hash
	}
	return mustCall(m, api.RolloutStart, api.RolloutStartIn{Plans: plans, Wave: waveSize, Soak: soak}).ID
}

func (m *mesh) getRollout(id string) api.Rollout {
	m.t.Helper()
	for _, r := range mustCall(m, api.RolloutList, api.None{}).Rollouts {
		if r.ID == id {
			return r
		}
	}
	m.t.Fatalf("there is no rollout %s", id)
	return api.Rollout{}
}

func (m *mesh) waitForRolloutState(id, state string) api.Rollout {
	m.t.Helper()
	waitUntil(m.t, "the rollout is "+state, func() bool { return m.getRollout(id).State == state })
	return m.getRollout(id)
}

// A rollout must not push to a node before that node's wave starts. The same rule covers mesh-host upgrades,
// because a push delivers those too.
func TestLongRolloutWaitsForPreviousWave(t *testing.T) {
	m := newMesh(t)
	m.RecordBuilds(newManifest("web", "1", nil))
	var nodes []*fakeHost
	for _, name := range []string{"n1", "n2", "n3"} {
		n := m.AddNode(name, "container-runtime")
		n.ConsumeDeclarations()
		m.Assign("web", name)
		nodes = append(nodes, n)
	}
	id := m.startRollout("1", 1)
	for i, n := range nodes {
		declaration := n.NextDeclaration()
		if declaration.Modules["web"] == "" {
			t.Errorf("modules on %s = %+v, want web", n.Name, declaration.Modules)
		}
		for _, later := range nodes[i+1:] {
			if pushed := m.Node(later.Name).Pushed; pushed != 0 {
				t.Errorf("%s was pushed before %s finished its soak time", later.Name, n.Name)
			}
		}
		n.ReportApplied(declaration)
	}
	r := m.waitForRolloutState(id, api.RolloutDone)
	for i, n := range r.Nodes {
		if n.State != api.NodeApplied || n.Wave != i+1 || (i > 0 && n.Since.Sub(r.Nodes[i-1].Since) < time.Second) {
			t.Errorf("nodes = %+v, want one applied per wave, at least 1s apart", r.Nodes)
		}
	}
}

func TestRolloutPausesOnFailureAndResumes(t *testing.T) {
	m := newMesh(t)
	m.RecordBuilds(newManifest("web", "1", nil))
	n1 := m.AddNode("n1", "container-runtime")
	n2 := m.AddNode("n2", "container-runtime")
	for _, n := range []*fakeHost{n1, n2} {
		n.ConsumeDeclarations()
		m.Assign("web", n.Name)
	}
	id := m.startRollout("50%", 0)
	declaration := n1.NextDeclaration()
	n1.Report(func(r *schema.Report) {
		r.Seen = declaration.Generation
		r.Capabilities = []string{"container-runtime"}
		reconciletest.Failed(r, "failed", "web/run", "it ended", schema.Fault{})
	})
	if r := m.waitForRolloutState(id, api.RolloutPaused); r.Message == "" || r.Nodes[1].State != api.RolloutWaiting {
		t.Errorf("paused rollout = %+v, want a message and n2 waiting", r)
	}
	expectAPIError(m, api.RolloutStart, api.RolloutStartIn{Plans: map[string]string{"n2": "x"}, Wave: "1"}, api.CodeConflict, "n2 is in rollout "+id)
	mustCall(m, api.RolloutResume, api.RolloutResumeIn{ID: id})
	n1.ReportApplied(n1.NextDeclaration())
	n2.ReportApplied(n2.NextDeclaration())
	m.waitForRolloutState(id, api.RolloutDone)
	expectAPIError(m, api.RolloutCancel, api.RolloutRef{ID: id}, api.CodeConflict, "is done")
}

func TestRolloutPausesOnStalePlan(t *testing.T) {
	m := newMesh(t)
	m.RecordBuilds(newManifest("web", "1", nil))
	n1 := m.AddNode("n1", "container-runtime")
	n1.ConsumeDeclarations()
	m.Assign("web", "n1")
	id := mustCall(m, api.RolloutStart, api.RolloutStartIn{Plans: map[string]string{"n1": "sha256:other"}, Wave: "1"}).ID
	if r := m.waitForRolloutState(id, api.RolloutPaused); r.Nodes[0].State != api.RolloutWaiting || m.Node("n1").Pushed != 0 {
		t.Errorf("rollout = %+v, want n1 waiting and not pushed", r)
	}
	if r := mustCall(m, api.RolloutCancel, api.RolloutRef{ID: id}); r.State != api.RolloutCancelled {
		t.Errorf("rollout = %+v, want cancelled", r)
	}
}

func TestUpgradeCommandKindIsRegistered(t *testing.T) {
	m := newMesh(t)
	kind, known := m.Host.Context().Registry.CommandKind("daemon.upgrade")
	if !known || kind.Lane != command.LaneControl || !kind.RetrySafe || !kind.SelfTerminating ||
		kind.Timeout != 15*time.Minute || len(kind.Roles) != 1 || kind.Roles[0] != "node" {
		t.Errorf("daemon.upgrade = %+v, want a retry-safe, self-terminating 15m control command for nodes", kind)
	}
}
