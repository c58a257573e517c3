package delivery_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// The reports are 40 minutes apart, so a recovery takes three of them.
func TestDiskEventsIgnoreBriefRecoveries(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	var want []string
	for _, step := range []struct {
		level  pressure.Level
		events string
	}{
		{pressure.Low, "disk.low"}, {pressure.Low, ""}, {pressure.Full, "disk.full"}, {pressure.Low, ""},
		{pressure.Normal, ""}, {pressure.Normal, ""}, {pressure.Low, ""}, {pressure.Normal, ""}, {pressure.Full, "disk.full"},
		{pressure.Normal, ""}, {pressure.Normal, ""}, {pressure.Normal, "disk.recovered"}, {pressure.Full, "disk.low disk.full"},
	} {
		status, _ := json.Marshal(pressure.Status{Disks: []pressure.Disk{{Path: "/srv", Level: step.level}}})
		m.Transact(func(tx pgx.Tx) error {
			if _, err := tx.Exec(t.Context(), `UPDATE mesh.disk_levels SET normal_since = normal_since - interval '40 minutes'`); err != nil {
				return err
			}
			return m.Host.Context().HandleReport(t.Context(), tx, schema.Report{Node: "n1", Inventory: map[string]json.RawMessage{pressure.InventoryKey: status}})
		})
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
