package inventory_test

import (
	"maps"
	"os"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestMigrationRemovesTheBuildersTrustSetting(t *testing.T) {
	m := newMesh(t)
	withSettings := func(names ...string) func(*schema.Manifest) {
		return func(manifest *schema.Manifest) {
			manifest.Settings = map[string]schema.Setting{}
			for _, name := range names {
				manifest.Settings[name] = schema.Setting{Type: "string", Default: []byte(`""`)}
			}
		}
	}
	old := newManifest("builder", "1", withSettings("trust", "network"))
	m.RecordBuilds(old, newManifest("shop", "1", withSettings("trust", "network")))
	given := map[string]string{"trust": "*", "network": "on"}
	for _, node := range []string{"n1", "pinned", "drained"} {
		m.AddNode(node)
		mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "builder", Node: node, Settings: given})
	}
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "builder", Node: "pinned", At: buildResult(old).Digest})
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n1", Settings: given})
	mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: "drained", Modules: []string{"builder"}})
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "builder", Settings: given})

	for _, file := range []string{
		"migrations/0611_builder_trust.sql", "../capacity/migrations/0612_builder_trust.sql",
	} {
		sql, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		m.Transact(func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), "SET LOCAL search_path = mesh;\n"+string(sql))
			return err
		})
	}
	m.RecordBuilds(newManifest("builder", "2", withSettings("network")))

	if blocked := m.PlanNode("pinned").Blocked; len(blocked) > 0 {
		t.Errorf("the pinned builder is held back: %+v", blocked)
	}
	mustCall(m, api.NodeUncordon, api.NodeRef{Node: "drained"})
	for _, node := range []string{"n1", "pinned", "drained"} {
		mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "builder", Node: node, Latest: true})
	}
	want := map[string]map[string]string{"builder": {"network": "on"}, "shop": given}
	for _, a := range mustCall(m, api.AssignmentList, api.None{}).Assignments {
		if !maps.Equal(a.Settings, want[a.Module]) {
			t.Errorf("settings of %s on %s = %v, want %v", a.Module, a.Node, a.Settings, want[a.Module])
		}
	}
	var placed map[string]string
	err := m.Pool.QueryRow(t.Context(), `SELECT assignment->'settings' FROM mesh.reservations WHERE replica`).Scan(&placed)
	if err != nil || !maps.Equal(placed, want["builder"]) {
		t.Errorf("settings of the placement = %v, %v; want %v", placed, err, want["builder"])
	}
}
