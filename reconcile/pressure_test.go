package reconcile_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestEachChangeOfDiskPressureIsOneEvent(t *testing.T) {
	m := newMesh(t)
	n := m.addNode("n1")
	var want []string
	for _, step := range []struct {
		level  pressure.Level
		events string
	}{
		{pressure.Low, "disk.low"}, {pressure.Low, ""}, {pressure.Full, "disk.full"}, {pressure.Low, ""},
		{pressure.Normal, "disk.recovered"}, {pressure.Full, "disk.low disk.full"},
	} {
		status, _ := json.Marshal(pressure.Status{Disks: []pressure.Disk{{Path: "/srv", Level: step.level}}})
		n.Report(func(r *schema.Report) { r.Inventory = map[string]json.RawMessage{pressure.InventoryKey: status} })
		want = append(want, strings.Fields(step.events)...)
		waitUntil(t, "the events are "+strings.Join(want, ", "), func() bool {
			var got []string
			for _, event := range mustCall(m, api.EventList, api.EventListIn{Types: []string{"disk.low", "disk.full", "disk.recovered"}}).Events {
				got = append(got, event.Type)
			}
			return slices.Equal(got, want)
		})
	}
}
