package delivery_test

import (
	"context"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func seededNodes(count int) (names []string) {
	for i := range count {
		names = append(names, reconciletest.SeededNode(i))
	}
	return names
}

func TestPlanAndWatchNeedNoQueryForEachNode(t *testing.T) {
	m := reconciletest.Seeded(t, 40, 2)
	pushed := m.Node(reconciletest.SeededNode(0)).Pushed // the same on every node
	count := func(nodes []string) int {
		return reconciletest.CountQueries(t.Context(), func(ctx context.Context) {
			planned, err := api.DeliveryPlan.Do(ctx, m, api.PlanIn{Nodes: nodes})
			if err != nil || len(planned.Nodes) != len(nodes) {
				t.Fatalf("planned %d nodes, want %d: %v", len(planned.Nodes), len(nodes), err)
			}
			generations := map[string]int64{}
			for _, node := range nodes {
				generations[node] = pushed
			}
			watched, err := api.DeliveryWatch.Do(ctx, m, api.DeliveryWatchIn{Generations: generations})
			if err != nil || len(watched.Nodes) != len(nodes) {
				t.Fatalf("watched %d nodes, want %d: %v", len(watched.Nodes), len(nodes), err)
			}
		})
	}
	count(seededNodes(40)) // fills the manifest cache
	if few, many := count(seededNodes(5)), count(seededNodes(40)); many > few {
		t.Errorf("40 nodes take %d queries, want at most the %d of five nodes", many, few)
	}
}

func TestPushToSeveralBatchesIsAtomic(t *testing.T) {
	m := reconciletest.Seeded(t, 120, 1)
	nodes, plans := seededNodes(120), map[string]string{}
	exec := func(sql string, args ...any) {
		t.Helper()
		if _, err := m.Pool.Exec(t.Context(), sql, args...); err != nil {
			t.Fatal(err)
		}
	}
	stored := func() (count int) {
		t.Helper()
		if err := m.Pool.QueryRow(t.Context(), `SELECT count(*) FROM mesh.declarations`).Scan(&count); err != nil {
			t.Fatal(err)
		}
		return count
	}
	exec(`UPDATE mesh.declarations SET body = body || '{"hash": "older"}'`)
	for _, plan := range reconciletest.Do(m, api.DeliveryPlan, api.PlanIn{Nodes: nodes}).Nodes {
		plans[plan.Node] = plan.Hash
	}
	stale, before := nodes[70], stored()
	plans[stale] = "outdated"

	exec(`ALTER TABLE mesh.declarations ADD CONSTRAINT last_fails CHECK (node <> '` + nodes[119] + `') NOT VALID`)
	if _, err := api.DeliveryPush.Do(t.Context(), m, api.PushIn{Plans: plans}); err == nil || stored() != before {
		t.Fatalf("a push that cannot store its last node returned %v and stored %d declarations, want an error and none", err, stored()-before)
	}
	exec(`ALTER TABLE mesh.declarations DROP CONSTRAINT last_fails`)
	for i, push := range reconciletest.Do(m, api.DeliveryPush, api.PushIn{Plans: plans}).Nodes {
		if want := map[bool]string{true: api.PushConflict, false: api.NodePushed}[nodes[i] == stale]; push.Node != nodes[i] || push.State != want {
			t.Errorf("result %d = %+v, want %s for %s", i, push, want, nodes[i])
		}
	}
	if added := stored() - before; added != 119 {
		t.Errorf("the push stored %d declarations, want 119", added)
	}
}

func TestUnreadableNodeDoesNotBlockTheOthersInItsBatch(t *testing.T) {
	m := reconciletest.Seeded(t, 8, 2)
	nodes := seededNodes(8)
	bad := nodes[3]
	_, err := m.Pool.Exec(t.Context(), `
WITH broken AS (INSERT INTO mesh.assignments (node, module, origin, settings) VALUES ($1, 'broken', 'hand', '{"not-text": 1}'))
UPDATE mesh.node_state SET hash = 'outdated'`, bad)
	if err != nil {
		t.Fatal(err)
	}
	m.Recompose(nodes...)
	m.StartReconcilers()
	waitUntil(t, "only "+bad+" is outdated, and has failed", func() bool {
		var outdated []string
		var failed bool
		err := m.Pool.QueryRow(t.Context(), `
SELECT ARRAY(SELECT node FROM mesh.node_state WHERE hash = 'outdated'),
  EXISTS (SELECT FROM mesh.work WHERE kind = 'node.compose' AND key = $1 AND attempts > 0)`, bad).Scan(&outdated, &failed)
		return err == nil && failed && slices.Equal(outdated, []string{bad})
	})
}

func TestBlockedModuleIsComposedAsItWasLastPushed(t *testing.T) {
	m := reconciletest.Seeded(t, 3, 1)
	node, module := reconciletest.SeededNode(0), reconciletest.SeededModule(0)
	if _, err := m.Pool.Exec(t.Context(), `DELETE FROM mesh.manifests WHERE module = $1`, module); err != nil {
		t.Fatal(err)
	}
	m.Recompose(seededNodes(3)...)
	m.StartReconcilers()
	var composed schema.Declaration
	waitUntil(t, module+" is blocked", func() bool {
		n, err := delivery.ReadPushed(t.Context(), m.Pool, node)
		if err != nil {
			return false
		}
		composed = n.Wanted.Declaration()
		return slices.ContainsFunc(n.Blocked, func(b api.Blocked) bool { return b.Module == module && b.Reason == compose.NotBuilt })
	})
	pushed, err := delivery.LastPushed(t.Context(), m.Pool, node)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := composed.Modules[module], pushed.Modules[module]; got != want || want == "" {
		t.Errorf("composed manifest = %q, want the pushed %q", got, want)
	}
}
