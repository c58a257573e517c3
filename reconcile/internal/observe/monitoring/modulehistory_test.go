package monitoring_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/ingress"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/observe/monitoring"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/reconcile/simulator"
)

// chartMesh is a simulated mesh with the nodes n1, n2 and so on. The modules m1, m2 and so on are assigned to n1, and
// the ingress to every node.
type chartMesh struct {
	*simulator.Simulation
	t testing.TB
}

func newChartMesh(t testing.TB, nodes, modules int) chartMesh {
	m := chartMesh{newSimulation(t), t}
	m.exec(fmt.Sprintf(`
INSERT INTO mesh.nodes (name, address, identity, sealing_key, fingerprint) SELECT 'n' || i, '', '', '', '' FROM generate_series(1, %d) AS i;
INSERT INTO mesh.reports (node, epoch, sequence, seen, applied, body) SELECT name, 1, 1, 1, 1, '{}' FROM mesh.nodes;
INSERT INTO mesh.manifests (module, digest, document, build) SELECT 'm' || i, '', '{}', '' FROM generate_series(1, %d) AS i;
INSERT INTO mesh.assignments (module, node, origin) SELECT module, 'n1', 'hand' FROM mesh.manifests;
INSERT INTO mesh.assignments (module, node, origin) SELECT 'ingress', name, 'hand' FROM mesh.nodes`, nodes, modules))
	return m
}

func (m chartMesh) exec(sql string, args ...any) {
	m.t.Helper()
	_, err := m.Store.Exec(m.t.Context(), sql, args...)
	check(m.t, err)
}

func (m chartMesh) number(sql string) (n int64) {
	m.t.Helper()
	check(m.t, m.Store.QueryRow(m.t.Context(), sql).Scan(&n))
	return n
}

// report stores a report from a node with an ingress, whose clock is ahead by skew.
func (m chartMesh) report(node string, skew time.Duration, usage string) {
	m.t.Helper()
	m.exec(`UPDATE mesh.reports SET received_at = mesh.mesh_now(), body = $2 WHERE node = $1`, node,
		fmt.Sprintf(`{"agent": {"clock": %q}, "inventory": {"ingress": {}, "usage": %s}}`, m.Now().Add(skew).Format(time.RFC3339), usage))
}

// runMinute lets a minute pass, near the end of which the nodes report.
func (m chartMesh) runMinute(report func()) {
	m.Advance(55 * time.Second)
	report()
	m.Advance(5 * time.Second)
}

func (m chartMesh) points(module, period string) map[string]string {
	m.t.Helper()
	out, err := api.UsageModule.Do(m.t.Context(), m, api.ModuleUsageIn{Module: module, Range: period})
	check(m.t, err)
	points := map[string]string{}
	for _, p := range out.Points {
		used, _ := json.Marshal(p.Used)
		text := string(bytes.ReplaceAll(used, []byte(`"`), nil))
		if t := p.Traffic; t != nil {
			text += fmt.Sprintf(" %d/%d in %d/%d", t.Errors, t.Requests, t.PartialMinutes, t.Minutes)
			if t.Latency != nil {
				text += fmt.Sprint(" ", *t.Latency)
			}
		}
		points[p.At.UTC().Format("15:04")] = text
	}
	return points
}

// traffic returns a minute of a report, with the requests of m1.
func traffic(minute int, requests string) string {
	return fmt.Sprintf(`{"start": %q, "modules": {"m1": %s, "unknown": {"count": 1}}}`,
		simulator.Start.Add(time.Duration(minute)*time.Minute).Format(time.RFC3339), requests)
}

func TestModuleHistorySumsNodesOnceAndLeavesGaps(t *testing.T) {
	t.Parallel()
	m := newChartMesh(t, 2, 2)
	m.exec(`INSERT INTO mesh.assignments (module, node, origin) VALUES ('m1', 'n2', 'hand')`)
	const ahead = time.Hour + 10*time.Second
	m.runMinute(func() {
		m.report("n1", 0, `{"workloads": {"m1/web": {"cpu": 9, "cpuMinute": 100, "memory": 10}, "m1/worker": {"cpu": 20, "memory": 5}}}`)
		m.report("n2", ahead, `{"workloads": {"m1/web": {"memory": 15}, "m1/faulty": {"memory": 9223372036854775807}}}`)
	})
	first := traffic(0, `{"count": 60, "errors": 2, "latency": [50, 10]}`)
	m.runMinute(func() {
		m.report("n1", 0, `{"workloads": {"m1/web": {"memory": 50}}, "traffic": [`+first+`]}`)
		m.report("n2", ahead, `{"traffic": [`+traffic(60, `{"count": 40, "latency": [0, 30, 0, 10]}`)+`]}`)
	})
	m.runMinute(func() {
		m.report("n1", 0, `{"traffic": [`+first+`,`+traffic(1, `{"count": 1, "latency": [0,0,0,0,0,0,0,0,0,0,0,1]}`)+`]}`)
		m.report("n2", 0, `{}`) // an older host
	})
	m.runMinute(func() { m.report("n2", 0, `"malformed"`) })
	m.runMinute(func() {
		m.report("n1", 0, `{"traffic": [`+traffic(3, `{"count": -5}`)+`]}`)
		m.report("n2", 0, `{"traffic": [`+traffic(3, `{"count": 3, "errors": 3}`)+`]}`)
	})
	wantJSON(t, m.points("m1", api.RangeHour), `{"00:00":"{cpu:120,memory:30} 2/100 in 0/1 {5 37.5 47.5}",`+
		`"00:01":"{memory:50} 0/1 in 1/1 {10000 10000 10000}","00:03":"{} 3/3 in 0/1"}`)
	for _, period := range []string{api.RangeDay, api.RangeWeek} {
		wantJSON(t, m.points("m1", period), `{"00:00":"{cpu:120,memory:40} 5/104 in 1/3 {5.1 39.9 50}"}`)
	}
	wantJSON(t, m.points("m2", api.RangeDay), `{"00:00":"{} 0/0 in 1/3"}`)

	// An hour later, a point replaces the one in its slot.
	m.Hosts = nil
	m.Advance(simulator.Start.Add(61 * time.Minute).Sub(m.Now()))
	m.AddController()
	m.runMinute(func() { m.report("n1", 0, `{"traffic": [`+traffic(60, `{"count": 7}`)+`]}`) })
	wantJSON(t, m.points("m1", api.RangeHour), `{"00:03":"{} 3/3 in 0/1","01:00":"{} 0/7 in 1/1"}`)
}

func TestModuleHistoryAcceptsOnlyWhatANodeIsAssigned(t *testing.T) {
	t.Parallel()
	m := newChartMesh(t, 2, 1)
	m.exec(`DELETE FROM mesh.assignments WHERE node = 'n2'`)
	m.Advance(time.Minute)
	m.runMinute(func() {
		m.report("n1", 0, `{"workloads": {"m1/web": {"memory": 1}}, "traffic": [`+traffic(0, `{"count": 1}`)+`]}`)
		m.report("n2", 0, `{"workloads": {"m1/web": {"memory": 50}}, "traffic": [`+traffic(0, `{"count": 50}`)+`]}`)
	})
	wantJSON(t, m.points("m1", api.RangeDay), `{"00:00":"{memory:1} 0/1 in 0/1"}`)
}

func TestModuleHistoryCountsEachMinuteOnceWhenDelayVaries(t *testing.T) {
	t.Parallel()
	// Minute n has 10^n requests, so each digit of a sum shows how often a minute was counted.
	for name, test := range map[string]struct {
		delays []int // of each minute's report, in seconds
		want   string
	}{
		"around half a minute": {[]int{29, 31, 29, 31, 29}, `{"00:00":"{} 0/11111 in 0/5"}`},
		"a backlog that ends":  {[]int{40, 40, 40, 0, 0}, `{"00:00":"{} 0/11111 in 0/4"}`},
		"a report is late":     {[]int{0, 0, 70, 0, 0}, `{"00:00":"{} 0/11111 in 0/4"}`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newChartMesh(t, 1, 1)
			m.Advance(time.Minute)
			for _, seconds := range test.delays {
				delay := time.Duration(seconds) * time.Second
				m.runMinute(func() {
					finished := int(m.Now().Add(-delay).Sub(simulator.Start) / time.Minute)
					var minutes []string
					for n := max(0, finished-control.TrafficMinutes); n < finished; n++ {
						minutes = append(minutes, traffic(n, `{"count": 1`+strings.Repeat("0", n)+`}`))
					}
					m.report("n1", -delay, `{"traffic": [`+strings.Join(minutes, ",")+`]}`)
				})
			}
			wantJSON(t, m.points("m1", api.RangeDay), test.want)
		})
	}
}

func TestModuleHistoryMarksATruncatedMinuteAsPartial(t *testing.T) {
	t.Parallel()
	m := newChartMesh(t, 1, 1)
	m.Advance(time.Minute)
	m.runMinute(func() {
		m.report("n1", 0, fmt.Sprintf(`{"traffic": [{"start": %q, "truncated": true}]}`, simulator.Start.Format(time.RFC3339)))
	})
	wantJSON(t, m.points("m1", api.RangeHour), `{"00:00":"{} 0/0 in 1/1"}`)
}

func TestModuleHistoryCountsRequestsThroughARealIngress(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" {
			time.Sleep(30 * time.Millisecond) // a slow response
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer app.Close()
	client := control.Client{Dir: t.TempDir()}
	check(t, client.Set(t.Context(), control.Backend{
		ID: "m1/web", Address: "127.0.0.1", Routes: []control.Route{{Host: "127.0.0.1", Port: app.Listener.Addr().(*net.TCPAddr).Port}},
	}))
	for range 2 { // the counters restart with the ingress
		server, err := ingress.Start(t.Context(), ingress.Config{
			Dir: client.Dir, HTTP: "127.0.0.1:0", HTTPS: "127.0.0.1:0", AllowHTTP: true, Log: slog.New(slog.DiscardHandler),
		})
		check(t, err)
		address, _ := server.Addresses()
		for _, path := range []string{"/", "/", "/", "/broken"} {
			response, err := app.Client().Get("http://" + address + path)
			check(t, err)
			_, _ = io.Copy(io.Discard, response.Body)
			response.Body.Close()
		}
		app.Client().CloseIdleConnections()
		server.Shutdown()
	}

	// The requests span at most two minutes, and the node's clock differs from the simulation's.
	m, sent := newChartMesh(t, 1, 1), time.Now().Truncate(time.Minute).Add(-time.Minute)
	for range 3 {
		m.runMinute(func() {
			skew := sent.Sub(simulator.Start)
			usage, err := json.Marshal(map[string]any{"traffic": client.Traffic(m.Now().Add(skew))})
			check(t, err)
			m.report("n1", skew, string(usage))
		})
	}
	out, err := api.UsageModule.Do(t.Context(), m, api.ModuleUsageIn{Module: "m1"})
	check(t, err)
	if got := out.Traffic; got == nil || got.Requests != 8 || got.Errors != 2 || got.Latency == nil || got.Latency.P95 < 25 {
		t.Errorf("traffic = %+v, want 8 requests, 2 errors and a p95 of at least 25 ms", got)
	}
}

func TestModuleHistoryRespectsScopesAndRejectsBadInput(t *testing.T) {
	t.Parallel()
	m, ctx := newMesh(t, 2, 2), t.Context()
	m.addOperator("dev", api.Grant{Role: "viewer", Scope: "module/app-0000"})
	m.addOperator("ops", api.Grant{Role: "viewer", Scope: "node/node-0000"})
	for _, test := range []struct {
		caller api.Caller
		in     api.ModuleUsageIn
		want   string
	}{
		{m.As("dev"), api.ModuleUsageIn{Module: "app-0000", Range: api.RangeWeek}, ""},
		{m.As("dev"), api.ModuleUsageIn{Module: "app-0001"}, api.CodeForbidden},
		{m.As("dev"), api.ModuleUsageIn{}, api.CodeForbidden},
		{m.As("ops"), api.ModuleUsageIn{Module: "app-0000"}, api.CodeForbidden},
		{m, api.ModuleUsageIn{}, api.CodeInvalidInput},
		{m, api.ModuleUsageIn{Module: "gone"}, api.CodeNotFound},
		{m, api.ModuleUsageIn{Module: "app-0000", Range: "year"}, api.CodeInvalidInput},
	} {
		if got := errorCode(api.UsageModule.Do(ctx, test.caller, test.in)); got != test.want {
			t.Errorf("%+v: error code = %q, want %q", test.in, got, test.want)
		}
	}
}

func (m mesh) modulesWithHistory() (modules string) {
	m.T.Helper()
	check(m.T, m.Pool.QueryRow(m.T.Context(), `SELECT coalesce(string_agg(DISTINCT module, ' '), '') FROM mesh.module_history`).Scan(&modules))
	return modules
}

func TestModuleHistoryIsDeletedWithItsModuleOrTenantOrByAge(t *testing.T) {
	t.Parallel()
	m, ctx := newMesh(t, 3, 4), t.Context()
	want := func(after, want string) {
		t.Helper()
		if got := m.modulesWithHistory(); got != want {
			t.Fatalf("modules with a history after %s = %q, want %q", after, got, want)
		}
	}
	m.Transact(func(tx pgx.Tx) error { return monitoring.RecordModules(ctx, tx, time.Now()) })
	want("recording", "app-0000 app-0001 app-0002 app-0003 ingress")

	m.Transact(func(tx pgx.Tx) error { return inventory.ForgetManifest(ctx, tx, "app-0000") })
	want("a removal", "app-0001 app-0002 app-0003 ingress")

	m.exec(`UPDATE mesh.module_history SET at = at - interval '8 days' WHERE module = 'app-0001'`)
	m.Transact(func(tx pgx.Tx) error {
		_, err := m.Host.Context().Prune(ctx, tx, "monitoring", extension.PruneLimits{Batch: 100})
		return err
	})
	want("pruning", "app-0002 app-0003 ingress")

	// The tenant has placed three modules. The ingress is also assigned by hand, and another tenant once placed app-0003.
	m.exec(`DELETE FROM mesh.assignments WHERE module IN ('app-0002', 'app-0003')`)
	m.exec(`
INSERT INTO mesh.reservations (id, state, tenant, pool, module, replica, assignment, wanted, seed, demand, priority, spot, starts_at, created_by)
SELECT module, 'pending', 'acme', 'default', module, true, '{}', '{}', 0, '{}', 0, false, now(), ''
FROM unnest('{app-0002,app-0003,ingress}'::text[]) AS module;
INSERT INTO mesh.reservations (id, state, tenant, pool, module, replica, assignment, wanted, seed, demand, priority, spot, starts_at, created_by, ended_at)
VALUES ('other', 'ended', 'other', 'default', 'app-0003', true, '{}', '{}', 0, '{}', 0, false, now(), '', now())`)
	if outcome, err := monitoring.DeleteTenantHistory(ctx, m.Host.Context(), "acme"); err != nil || outcome != extension.SyncAgain {
		t.Errorf("outcome before the reservations have ended = %q, %v; want %q", outcome, err, extension.SyncAgain)
	}
	reconciletest.Do(m.Mesh, api.TenantRemove, api.TenantRemoveIn{Name: "acme"})
	m.StartReconcilers()
	reconciletest.Until(t, "the tenant's teardown", func() (done bool) {
		check(t, m.Pool.QueryRow(ctx, `SELECT teardown_done_at IS NOT NULL FROM mesh.mesh_tenant_states`).Scan(&done))
		return done
	})
	m.exec(`DELETE FROM mesh.module_history WHERE module IN ('app-0000', 'app-0001')`) // still assigned, and so perhaps recorded again
	want("the tenant's deletion", "app-0003 ingress")
}

func TestModuleHistoryIsInADatabaseMoveButNotInABackup(t *testing.T) {
	t.Parallel()
	m, ctx := newMesh(t, 1, 1), t.Context()
	m.Uses(inventory.Registry{URL: "https://" + testenv.FreeAddress(t), Fingerprint: reconciletest.Digest("registry")})
	key, err := backupfile.NewKey()
	check(t, err)
	reconciletest.Do(m.Mesh, api.BackupKey, api.RecoveryKeyIn{Recipient: key.Recipient()})
	var written, dumped bytes.Buffer
	m.Transact(func(tx pgx.Tx) error { return monitoring.RecordModules(ctx, tx, time.Now()) })
	m.Transact(func(tx pgx.Tx) error {
		file, err := backupfile.Create(&dumped, key.Recipient(), time.Now())
		check(t, err)
		_, err = backup.Dump(ctx, tx, file)
		return errors.Join(err, file.Close(), backup.KeepInstallation(ctx, tx, m.Config.DeclarationKey, backup.Installation{Node: "node-0000"}))
	})
	write, err := m.Host.Invoke(ctx, extension.Caller{Name: "anna", Actions: []string{"mesh:*:*"}}, "backups/write", []byte("{}"))
	check(t, err)
	check(t, write.(api.File)(ctx, &written))
	for file, want := range map[*bytes.Buffer]bool{&written: false, &dumped: true} {
		entries, err := backupfile.Open(file, key)
		check(t, err)
		names := map[string]bool{}
		for name, _, err := entries.Next(); err == nil; name, _, err = entries.Next() {
			names[name] = true
		}
		entries.Close()
		history := names[backupfile.RowsName+"mesh.module_history"]
		nodes := names[backupfile.RowsName+"mesh.nodes"]
		if history != want || !nodes {
			t.Errorf("the file has the history: %t, and the nodes: %t; want %t and true", history, nodes, want)
		}
	}
}

// The documented limits of a module's history.
const (
	maxPointsPerModule = 240
	maxBytesPerModule  = 100 << 10
)

// simulateMonth records one minute out of every stride for 31 days, in which every module has requests in every latency
// bucket, and returns the bytes on disk. A stride that is prime reaches every slot. Nothing is vacuumed or pruned.
func (m chartMesh) simulateMonth(modules int, stride time.Duration) int64 {
	m.t.Helper()
	m.exec(`ALTER TABLE mesh.module_history SET (autovacuum_enabled = false)`)
	m.exec(`
UPDATE mesh.reports SET received_at = '2999-01-01', body = (SELECT jsonb_build_object('inventory', jsonb_build_object('usage', jsonb_build_object(
  'workloads', jsonb_object_agg(module || '/web', '{"cpu": 500, "memory": 1000000000}'::jsonb),
  'traffic', jsonb_build_array(jsonb_build_object('modules',
    jsonb_object_agg(module, '{"count": 12000, "errors": 9, "latency": [1,1,1,1,1,1,1,1,1,1,1,11989]}'::jsonb)))))) FROM mesh.manifests)`)
	for now := simulator.Start; now.Sub(simulator.Start) < 31*24*time.Hour; now = now.Add(stride) {
		m.exec(`UPDATE mesh.reports SET body = jsonb_set(body, '{inventory,usage,traffic,0,start}', to_jsonb($1::timestamptz))`, now.Add(-2*time.Minute))
		check(m.t, m.Store.Tx(m.t.Context(), func(tx pgx.Tx) error { return monitoring.RecordModules(m.t.Context(), tx, now) }))
	}
	points, size := m.number(`SELECT count(*) FROM mesh.module_history`), m.number(`SELECT pg_total_relation_size('mesh.module_history')`)
	if want := int64(modules * maxPointsPerModule); points != want || size > int64(modules*maxBytesPerModule) {
		m.t.Errorf("%d modules have %d points in %d bytes, want %d points in at most %d", modules, points, size, want, modules*maxBytesPerModule)
	}
	return size
}

func TestModuleHistoryIsBoundedAfterAMonth(t *testing.T) {
	t.Parallel()
	t.Logf("bytes of 10 modules: %d", newChartMesh(t, 1, 10).simulateMonth(10, 113*time.Minute))
}

func TestRecordingModulesNeedsAFewStatementsPerMinute(t *testing.T) {
	t.Parallel()
	m, now := newMesh(t, 20, 20), time.Now()
	for _, want := range []int{6, 2} { // including BEGIN; the second run is in the same minute
		m.Transact(func(tx pgx.Tx) error {
			ctx, count := store.CountQueries(t.Context())
			err := monitoring.RecordModules(ctx, tx, now)
			if got := int(count.Load()); got != want {
				t.Errorf("statements = %d, want %d", got, want)
			}
			return err
		})
	}
}

// BenchmarkModuleHistoryMonth measures the storage of the charts of 1,000 modules.
func BenchmarkModuleHistoryMonth(b *testing.B) {
	var size int64
	for b.Loop() {
		size = newChartMesh(b, 1, 1000).simulateMonth(1000, 113*time.Minute)
	}
	b.ReportMetric(float64(size)/(1<<20), "MiB")
	b.ReportMetric(0, "ns/op")
}

// newBusyMesh returns a function that records the same minute with each call, and checks the sum. The mesh has
// as many modules as nodes. Each node runs perNode modules, and has requests for those.
func newBusyMesh(t testing.TB, size, perNode int) (record func()) {
	m, now := newChartMesh(t, size, size), simulator.Start
	m.exec(`
UPDATE mesh.reports SET received_at = '2999-01-01', body = (
  SELECT jsonb_build_object('inventory', jsonb_build_object('usage', jsonb_build_object('workloads', workloads, 'traffic', (
    SELECT jsonb_agg(jsonb_build_object('start', $1::timestamptz + i * interval '1 minute', 'modules', modules)) FROM generate_series(-3, -1) AS i))))
  FROM (SELECT jsonb_object_agg(module || '/web', '{"cpu": 500, "cpuMinute": 400, "memory": 1000000000}'::jsonb) AS workloads,
      jsonb_object_agg(module, '{"count": 100, "errors": 1, "latency": [40, 30, 20, 9, 1]}'::jsonb) AS modules
    FROM generate_series(1, $3::int) AS i, concat('m', (substr(node, 2)::int + i) % $2::int + 1) AS module) AS own)`, now, size, perNode)
	m.exec(`
INSERT INTO mesh.assignments (module, node, origin)
SELECT split_part(id, '/', 1), node, 'hand' FROM mesh.reports, jsonb_object_keys(body#>'{inventory,usage,workloads}') AS id ON CONFLICT DO NOTHING`)
	var want int64
	return func() {
		m.exec(`UPDATE mesh.module_history_progress SET minute = $1, counted = '{}'`, now.Add(-2*time.Minute))
		check(t, m.Store.Tx(t.Context(), func(tx pgx.Tx) error { return monitoring.RecordModules(t.Context(), tx, now) }))
		want += int64(100 * perNode)
		if got := m.number(`SELECT sum(requests) FROM mesh.module_history WHERE step = 60 AND module = 'm1'`); got != want {
			t.Fatalf("requests of a module = %d, want %d", got, want)
		}
	}
}

func TestModuleHistorySumsManyNodes(t *testing.T) {
	t.Parallel()
	newBusyMesh(t, 10, 4)()
}

// BenchmarkRecordModules measures the controller's work per minute for 1,000 nodes with 50 of 1,000 modules each.
func BenchmarkRecordModules(b *testing.B) {
	record := newBusyMesh(b, 1000, 50)
	for b.Loop() {
		record()
	}
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms-per-minute")
	b.ReportMetric(0, "ns/op")
}
