package monitoring_test

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/observe/monitoring"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

func newSimulation(t testing.TB) *simulator.Simulation {
	return simulator.New(t, extension.Config{Extensions: []extension.Extension{
		{Name: "inventory", Migrations: inventory.Migrations(), Catalog: extension.Catalog{ResourceTypes: []string{"module", "node"}}},
		monitoring.New(monitoring.Config{}).Extension(),
	}})
}

func TestHistoryAveragesLeavesGapsAndOverwritesOldPoints(t *testing.T) {
	t.Parallel()
	s := newSimulation(t)
	exec := func(sql string, args ...any) {
		_, err := s.Store.Exec(t.Context(), sql, args...)
		check(t, err)
	}
	exec(`INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint) VALUES ('n1', '', '', '', '');
INSERT INTO mesh.reports (node, epoch, sequence, seen, applied, body) VALUES ('n1', 1, 1, 1, 1, '{}')`)
	// runMinute lets a minute pass, near the end of which the node reports.
	runMinute := func(usage string) {
		s.Advance(55 * time.Second)
		exec(`UPDATE mesh.reports SET received_at = mesh.mesh_now(), body = $1`, `{"inventory": {"usage": `+usage+`}}`)
		s.Advance(5 * time.Second)
	}
	// skipTo stops the controller until the given time after the start.
	skipTo := func(offset time.Duration) {
		s.Hosts = nil
		s.Advance(simulator.Start.Add(offset).Sub(s.Now()))
		s.AddController()
		s.Settle()
	}
	wantPoints := func(name, want string) {
		t.Helper()
		out, err := api.UsageHistory.Do(t.Context(), s, api.UsageHistoryIn{Node: "n1", Range: name})
		check(t, err)
		points := map[string]api.Use{}
		for _, p := range out.Points {
			points[p.At.UTC().Format("02 15:04")] = p.Used
		}
		wantJSON(t, points, want)
	}

	runMinute(`{"cpu": 9, "cpuMinute": 100, "memory": 10}`)
	runMinute(`{"memory": 20}`)
	s.Advance(time.Minute) // the node is unreachable
	runMinute(`{"cpuMinute": 300, "memory": 60}`)
	wantPoints(api.RangeHour, `{"01 00:00":{"cpu":100,"memory":10},"01 00:01":{"memory":20},"01 00:03":{"cpu":300,"memory":60}}`)
	wantPoints(api.RangeDay, `{"01 00:00":{"cpu":200,"memory":30}}`)

	skipTo(2 * time.Hour)
	runMinute(`{"disk": 5}`)
	wantPoints(api.RangeHour, `{"01 02:00":{"disk":5}}`)
	wantPoints(api.RangeDay, `{"01 00:00":{"cpu":200,"memory":30},"01 02:00":{"disk":5}}`)

	skipTo(24 * time.Hour)
	runMinute(`{"disk": 7}`)
	wantPoints(api.RangeDay, `{"01 02:00":{"disk":5},"02 00:00":{"disk":7}}`)
	var rows int
	check(t, s.Store.QueryRow(t.Context(), `SELECT count(*) FROM mesh.usage_history`).Scan(&rows))
	if rows != 5 {
		t.Errorf("stored points = %d, want 5: three slots of the hour and two of the day", rows)
	}
}

// BenchmarkRecordHistory measures the controller's work per minute for 1,000 nodes whose rings are full.
func BenchmarkRecordHistory(b *testing.B) {
	s := newSimulation(b)
	_, err := s.Store.Exec(b.Context(), `
INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint) SELECT 'n' || i, '', '', '', '' FROM generate_series(1, 1000) AS i;
INSERT INTO mesh.reports (node, epoch, sequence, seen, applied, body, received_at)
SELECT name, 1, 1, 1, 1, '{"inventory": {"usage": {"cpuMinute": 1, "memory": 2, "disk": 3}}}', '2999-01-01' FROM mesh.nodes;
INSERT INTO mesh.usage_history
SELECT name, step, slot, '2000-01-01', 1, 2, 3 FROM mesh.nodes, (VALUES (60, 60), (900, 96)) AS ring (step, points), generate_series(0, points - 1) AS slot;
ANALYZE mesh.nodes, mesh.reports, mesh.usage_history`)
	check(b, err)
	for b.Loop() {
		s.Advance(time.Minute)
	}
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms-per-minute")
	b.ReportMetric(0, "ns/op")
}
