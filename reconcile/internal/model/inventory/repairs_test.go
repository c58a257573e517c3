package inventory_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestEachRepairIsOneEvent(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	const first, second = `{"number":5,"resource":"web/first"}`, `{"number":9,"resource":"web/second"}`
	for _, list := range []string{first, first, first + "," + second} {
		n.Report(func(r *schema.Report) {
			r.Inventory = map[string]json.RawMessage{schema.InventoryRepairs: []byte("[" + list + "]")}
		})
	}
	var count int
	waitUntil(t, "the second repair is published", func() bool {
		events := mustCall(m, api.EventList, api.EventListIn{Types: []string{"resource.repaired"}}).Events
		count = len(events)
		return count > 0 && strings.Contains(string(events[count-1].Data), "web/second")
	})
	if count != 2 {
		t.Errorf("events = %d, want 2", count)
	}
}
