package delivery_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

var fixedClock = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

func TestBuildDoesNotPush(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(newManifest("web", "1", nil))
	m.Assign("web", "n1")
	if pushed := m.PlanAndPush("n1"); pushed.State != "pushed" || pushed.Generation != 1 {
		t.Fatalf("push = %+v, want generation 1 pushed", pushed)
	}
	first := n.NextDeclaration()
	if !hasResource(first, "web/run") || first.Generation != 1 || first.Epoch != 1 {
		t.Fatalf("declaration = %+v, want web/run in generation 1, epoch 1", first)
	}
	if state := m.Node("n1").State; state != "pushed" {
		t.Errorf("state before the host reports = %s, want pushed", state)
	}
	n.ReportApplied(first)
	node := m.Node("n1")
	if node.State != "applied" || len(node.Reasons) != 0 {
		t.Fatalf("node = %+v, want applied with no reasons", node)
	}
	old := node.Modules[0].Running

	m.RecordBuilds(newManifest("web", "2", nil))
	m.PlanNode("n1") // planning waits until n1's declaration is composed
	node = m.Node("n1")
	if node.State != "behind" || node.Pushed != 1 || node.Modules[0].Running != old || node.Modules[0].Declared == old || node.Modules[0].State != "behind" {
		t.Errorf("node between build and push = %+v, want behind and running the old manifest", node)
	}
	if len(node.Reasons) != 1 || !strings.Contains(node.Reasons[0].Message, "web") {
		t.Errorf("the reason does not name the module: %v", node.Reasons)
	}
	select {
	case d := <-n.Received:
		t.Errorf("building delivered generation %d", d.Generation)
	default:
	}
	m.PlanAndPush("n1")
	second := n.NextDeclaration()
	if second.Generation != 2 || second.Hash == first.Hash {
		t.Errorf("second declaration has generation %d and hash %s, want 2 and a new hash", second.Generation, second.Hash)
	}
	n.ReportApplied(second)
	if behind := mustCall(m, api.ModuleBehind, api.None{}).Nodes; len(behind) != 0 {
		t.Errorf("still behind: %v", behind)
	}
}

func TestPushBehindSkipsCurrentNodes(t *testing.T) {
	m := newMesh(t)
	one := m.AddNode("n1")
	two := m.AddNode("n2")
	one.ConsumeDeclarations()
	two.ConsumeDeclarations()
	m.RecordBuilds(newManifest("web", "1", nil))
	m.Assign("web", "n1")
	for _, n := range []*fakeHost{one, two} {
		m.PlanAndPush(n.Name)
		n.ReportApplied(n.NextDeclaration())
	}
	m.Assign("web", "n2")
	plans := mustCall(m, api.DeliveryPlan, api.PlanIn{Behind: true}).Nodes
	if len(plans) != 1 || plans[0].Node != "n2" {
		t.Fatalf("plans = %+v, want only n2", plans)
	}
	mustCall(m, api.DeliveryPush, api.PushIn{Plans: map[string]string{"n2": plans[0].Hash}})
	two.NextDeclaration()
	var generations []int64
	for _, node := range mustCall(m, api.NodeList, api.None{}).Nodes {
		generations = append(generations, node.Pushed)
	}
	if generations[0] != 1 || generations[1] != 2 {
		t.Errorf("generations = %v, want [1 2]", generations)
	}
}

func TestLongUnchangedDeclarationKeepsGeneration(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(newManifest("web", "1", func(m *schema.Manifest) {
		m.OwnSecrets = map[string]schema.OwnSecret{"key": {Path: "/etc/web/key"}}
	}))
	m.Assign("web", "n1")
	hash := m.PlanNode("n1").Hash
	m.PlanAndPush("n1")
	n.ReportApplied(n.NextDeclaration())
	for range 100 {
		m.Recompose("n1")
		if now := m.PlanNode("n1").Hash; now != hash {
			t.Fatalf("composing again changed the hash from %s to %s", hash, now)
		}
	}
	if again := m.PlanAndPush("n1"); again.Generation != 1 {
		t.Errorf("generation after an identical push = %d, want 1", again.Generation)
	}
}

func TestPushRejectsStalePlan(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	m.RecordBuilds(newManifest("web", "1", nil), newManifest("api", "1", nil))
	m.Assign("web", "n1")
	shown := m.PlanNode("n1").Hash
	m.Assign("api", "n1")
	m.PlanNode("n1")
	out := mustCall(m, api.DeliveryPush, api.PushIn{Plans: map[string]string{"n1": shown}})
	if out.Nodes[0].State != "conflict" {
		t.Errorf("push of a stale plan = %+v, want conflict", out.Nodes[0])
	}
	if node := m.Node("n1"); node.Pushed != 0 {
		t.Errorf("pushed generation = %d, want 0", node.Pushed)
	}
}

func TestLongReconnectedHostGetsOnlyNewestDeclaration(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	m.RecordBuilds(newManifest("web", "1", nil))
	m.Assign("web", "n1")
	m.PlanAndPush("n1")
	published := func(generation int64) func() bool {
		return func() bool {
			var done bool
			err := m.Pool.QueryRow(t.Context(), `SELECT published_at IS NOT NULL FROM mesh.declarations WHERE node = 'n1' AND generation = $1`, generation).Scan(&done)
			return err == nil && done
		}
	}
	waitUntil(t, "generation 1 is published", published(1))
	m.RecordBuilds(newManifest("web", "2", nil))
	m.PlanAndPush("n1")
	waitUntil(t, "generation 2 is published", published(2))
	watch := mustCall(m, api.DeliveryWatch, api.DeliveryWatchIn{Generations: map[string]int64{"n1": 2}})
	if watch.Done || watch.Nodes[0].State != "waiting" || watch.Nodes[0].Message == "" {
		t.Errorf("watch of a disconnected host = %+v, want waiting with a message", watch)
	}
	n.ConsumeDeclarations()
	if d := n.NextDeclaration(); d.Generation != 2 {
		t.Errorf("first generation received = %d, want 2", d.Generation)
	}
}

// A declaration is republished until the node reports that it has seen it.
func TestLostDeclarationIsRepublished(t *testing.T) {
	m := newMesh(t)
	n, lost := m.PushWebToNewNode() // the fake host receives this declaration but does not report it as seen
	waitUntil(t, "the declaration is republished", func() bool {
		_, err := m.Pool.Exec(t.Context(), `UPDATE mesh.declarations SET published_at = published_at - interval '1 hour'`)
		if err != nil {
			t.Fatal(err)
		}
		_, err = m.Pool.Exec(t.Context(), `UPDATE mesh.work SET due = mesh.mesh_now() WHERE kind = 'node.deliver-sweep'`)
		if err != nil {
			t.Fatal(err)
		}
		return len(n.Received) > 0
	})
	if again := n.NextDeclaration(); again.Generation != lost.Generation || again.Hash != lost.Hash {
		t.Errorf("lost generation %d, but received a different declaration with generation %d", lost.Generation, again.Generation)
	}
}

func TestForgedAndStaleReportsAreIgnored(t *testing.T) {
	testenv.UseRabbitMQ(t)
	m := newMesh(t)
	one := m.AddNode("n1")
	two := m.AddNode("n2")
	// Node n1 forges a report for n2, and sends it with n1's routing key.
	forged := schema.Report{Schema: 1, Node: "n2", Epoch: 9, Sequence: 99, Seen: 7, Applied: 7, Resources: []schema.ResourceStatus{}, Capabilities: []string{},
		Agent: schema.Agent{Version: "x", Schema: 1, Platform: "linux/amd64", Clock: fixedClock}}
	one.Send(forged)
	waitUntil(t, "the forged report is recorded as refused", func() bool {
		var count int
		err := m.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.refused_messages WHERE user_id = 'node.n1'`).Scan(&count)
		return err == nil && count == 1
	})
	if node := m.Node("n2"); node.Applied != 0 {
		t.Errorf("a forged report was accepted: %+v", node)
	}
	// A report with an older sequence number is ignored.
	two.Sequence = 10
	two.Report(func(r *schema.Report) { r.Seen = 5 })
	waitUntil(t, "the report is stored", func() bool { return seenGeneration(m, "n2") == 5 })
	two.Sequence = 3
	two.Report(func(r *schema.Report) { r.Seen = 4 })
	two.Sequence = 20
	two.Report(func(r *schema.Report) { r.Seen = 6 })
	waitUntil(t, "the newer report is stored", func() bool { now := seenGeneration(m, "n2"); return now != 5 })
	if now := seenGeneration(m, "n2"); now != 6 {
		t.Errorf("seen generation = %d, want 6", now)
	}
}

func seenGeneration(m *mesh, node string) (generation int64) {
	m.t.Helper()
	if err := m.Pool.QueryRow(m.t.Context(), `SELECT seen FROM mesh.reports WHERE node = $1`, node).Scan(&generation); err != nil {
		m.t.Fatal(err)
	}
	return generation
}

func TestFailedApplyIsReportedAndRetriedByPush(t *testing.T) {
	m := newMesh(t)
	n, d := m.PushWebToNewNode()
	n.Report(func(r *schema.Report) {
		r.Seen = d.Generation
		reconciletest.Failed(r, "failed", "web/run", "exit 1", schema.Fault{})
	})
	watch := mustCall(m, api.DeliveryWatch, api.DeliveryWatchIn{Generations: map[string]int64{"n1": d.Generation}})
	waitUntil(t, "the failure is seen", func() bool {
		watch = mustCall(m, api.DeliveryWatch, api.DeliveryWatchIn{Generations: map[string]int64{"n1": d.Generation}})
		return watch.Done
	})
	if watch.Nodes[0].State != "failed" || watch.Nodes[0].Message != "web/run: exit 1" {
		t.Errorf("watch = %+v, want failed with the host's cause", watch.Nodes[0])
	}
	if node := m.Node("n1"); node.State != "failed" || len(node.Reasons) == 0 {
		t.Errorf("node = %+v, want failed with a reason", node)
	}
	if again := m.PlanAndPush("n1"); again.Generation != d.Generation+1 {
		t.Errorf("push after a failure = %+v, want a new generation", again)
	}
}

// A host that refuses a declaration reports its generation in the Refused field, not in Seen. A client
// waiting for that push must still get a result, and the next push must create a new generation.
func TestRefusedDeclarationIsReportedAndRetriedByPush(t *testing.T) {
	m := newMesh(t)
	n, first := m.PushWebToNewNode()
	n.Report(func(r *schema.Report) {
		r.Outcome, r.Cause, r.Refused = "refused", "no field of that name", first.Generation
	})
	waitUntil(t, "the refusal is shown", func() bool {
		return m.Node("n1").State == "refused"
	})
	watched := mustCall(m, api.DeliveryWatch, api.DeliveryWatchIn{Generations: map[string]int64{"n1": first.Generation}})
	if !watched.Done || watched.Nodes[0].State != "refused" || watched.Nodes[0].Message != "no field of that name" {
		t.Errorf("watch = %+v, want done and refused with the host's cause", watched)
	}
	if pushed := m.PlanAndPush("n1"); pushed.Generation != first.Generation+1 {
		t.Errorf("generation after the retry = %d, want 2", pushed.Generation)
	}
}

func TestWatchDoesNotWaitForHostThatNeverReported(t *testing.T) {
	m := newMesh(t)
	mustCall(m, api.NodeAdd, m.Machine("n9").Keys)
	m.RecordBuilds(newManifest("web", "1", nil))
	m.Assign("web", "n9")
	pushed := m.PlanAndPush("n9")
	watched := mustCall(m, api.DeliveryWatch, api.DeliveryWatchIn{Generations: map[string]int64{"n9": pushed.Generation}})
	if !watched.Done || watched.Nodes[0].State != "waiting" || !strings.Contains(watched.Nodes[0].Message, "never reported") {
		t.Errorf("watch = %+v, want done with a message that the host never reported", watched)
	}
}

// Declarations are recomputed in the background after a change. `mesh why` and `mesh behind` must wait for
// that to finish, so that they do not show stale results.
func TestWhyAndBehindWaitForComposition(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(newManifest("web", "1", withCurrentRecipe))
	m.Source("web", "1")
	m.Assign("web", "n1")
	m.PlanAndPush("n1")
	n.ReportApplied(n.NextDeclaration())
	if why := mustCall(m, api.ModuleWhy, api.WhyIn{Module: "web", Node: "n1"}); why.Next != "" {
		t.Fatalf("why = %+v, want no next step", why)
	}

	composing, err := m.Pool.Begin(t.Context()) // holds a row lock that keeps n1's declaration from being computed
	if err != nil {
		t.Fatal(err)
	}
	if _, err := composing.Exec(t.Context(), `SELECT FROM mesh.node_state WHERE node = 'n1' FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(time.Second, func() { _ = composing.Rollback(context.Background()) })
	m.Source("web", "2")
	m.RecordBuilds(newManifest("web", "2", withCurrentRecipe))
	why := mustCall(m, api.ModuleWhy, api.WhyIn{Module: "web", Node: "n1"})
	if want := "mesh deploy web --no-build"; why.Next != want {
		t.Errorf("next = %q, want %q; facts: %+v", why.Next, want, why.Facts)
	}
	for _, fact := range why.Facts {
		if fact.Fact == "declared" && !strings.Contains(fact.Message, buildResult(newManifest("web", "2", withCurrentRecipe)).Digest) {
			t.Errorf("declared fact = %s, want the new digest", fact.Message)
		}
	}
	if nodes := mustCall(m, api.ModuleBehind, api.None{}).Nodes; len(nodes) != 1 {
		t.Errorf("nodes behind = %+v, want one", nodes)
	}
}

func TestHeartbeatPreservesTimestamps(t *testing.T) {
	m := newMesh(t)
	n, d := m.PushWebToNewNode()
	n.ReportApplied(d)
	before := m.Node("n1")
	if before.DeclaredAt.IsZero() || before.PushedAt.IsZero() || before.AppliedAt.Before(before.PushedAt) {
		t.Fatalf("declared %s, pushed %s, applied %s; want all set and applied after pushed", before.DeclaredAt, before.PushedAt, before.AppliedAt)
	}
	n.Report(func(r *schema.Report) { reconciletest.Applied(r, d) })
	waitUntil(t, "the next report is stored", func() bool { return m.Node("n1").LastReport.After(before.LastReport) })
	after := m.Node("n1")
	if !after.AppliedAt.Equal(before.AppliedAt) || !after.DeclaredAt.Equal(before.DeclaredAt) {
		t.Errorf("heartbeat changed timestamps: applied %s to %s, declared %s to %s", before.AppliedAt, after.AppliedAt, before.DeclaredAt, after.DeclaredAt)
	}
	for _, fact := range mustCall(m, api.ModuleWhy, api.WhyIn{Module: "web", Node: "n1"}).Facts {
		if fact.At.IsZero() && fact.Fact != "behind" && fact.Fact != "built" {
			t.Errorf("%s has no time: %s", fact.Fact, fact.Message)
		}
	}
}
