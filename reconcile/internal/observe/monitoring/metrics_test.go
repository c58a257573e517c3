package monitoring_test

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestFleetMetrics(t *testing.T) {
	t.Parallel()
	m := newMesh(t, 4, 6)
	m.exec(`DELETE FROM mesh.reports WHERE node = 'node-0003'`)
	m.exec(`
INSERT INTO mesh.job_schedules VALUES ('app-0005/tidy', '0 3 * * *', '', to_timestamp(9000));
INSERT INTO mesh.job_runs (id, module, job, node, trigger, requested_by, wake_kind, wake_key, max_duration, state, started_at, ended_at)
SELECT state, 'app-0005', 'tidy', '', 'schedule', '', '', '', '1h', state, to_timestamp(started), to_timestamp(ended)
FROM (VALUES ('succeeded', 100, 110), ('failed', 200, 230), ('cancelled', 300, 301), ('running', 400, NULL)) AS v (state, started, ended);
UPDATE mesh.releases SET finished_at = NULL WHERE id = (SELECT max(id) FROM mesh.releases WHERE module = 'app-0001')`)
	m.exec(`
INSERT INTO mesh.ingress_certificates VALUES ('mesh', 'app-0000.example.org', 'id', '{app-0000.example.org}', $1, to_timestamp(4e9), to_timestamp(3e9))`,
		string(m.Config.Certificate))
	text := m.mustGet(t.Context(), api.FleetMetricsPath)

	t.Run("have the reported values", func(t *testing.T) {
		for want := range strings.Lines(`mesh_node_up{node="node-0000"} 1
mesh_node_up{node="node-0003"} 0
mesh_node_cpu_used_cores{node="node-0000"} 1
mesh_node_memory_capacity_bytes{node="node-0000"} 8.589934592e+09
mesh_node_info{address="10.1.0.1",node="node-0000",version="test"} 1
mesh_workload_cpu_used_cores{module="ingress",node="node-0000",resource="server"} 0.05
mesh_module_health{health="problem",module="app-0003",reason="Exited",state="failing"} 1
mesh_module_health{health="problem",module="ingress",reason="NodeLost",state="unknown"} 1
mesh_module_replicas_ready{module="ingress"} 3
mesh_module_replicas_wanted{module="ingress"} 4
mesh_release_last_succeeded{module="app-0000"} 1
mesh_release_last_succeeded{module="app-0002"} 0
mesh_release_last_duration_seconds{module="app-0002"} 60
mesh_releases_unfinished{module="app-0001"} 1
mesh_release_unfinished_age_seconds{module="app-0000"} 0
mesh_job_active_runs{module="app-0005",name="tidy"} 1
mesh_job_last_succeeded{module="app-0005",name="tidy"} 0
mesh_job_last_duration_seconds{module="app-0005",name="tidy"} 30
mesh_job_last_success_timestamp_seconds{module="app-0005",name="tidy"} 110
mesh_job_next_run_timestamp_seconds{module="app-0005",name="tidy"} 9000
mesh_certificate_expiry_timestamp_seconds{name="app-0000.example.org",source="mesh"} 4e+09
mesh_certificate_renewal_timestamp_seconds{name="app-0000.example.org",source="mesh"} 3e+09
`) {
			if !strings.Contains(text, want) {
				t.Errorf("missing series %s", want)
			}
		}
		for pattern, want := range map[string]int{
			`mesh_workload_healthy{module="app-0003".*} 0`:                          2,
			`mesh_workload_restarts_total{module="app-0003".*} 4`:                   2,
			`mesh_release_unfinished_age_seconds{module="app-0001"} [1-9]\d{3}`:     1,
			`mesh_certificate_expiry_timestamp_seconds{name="controller",source="s`: 1,
			`_used_.*node-0003`:          0,
			`mesh_collector_success.* 0`: 0,
		} {
			if got := regexp.MustCompile(pattern).FindAllString(text, -1); len(got) != want {
				t.Errorf("series that match %s = %q, want %d", pattern, got, want)
			}
		}
	})
	t.Run("pass promtool", func(t *testing.T) {
		lint := exec.CommandContext(t.Context(), testenv.RequireInstalled(t, "promtool"), "check", "metrics")
		lint.Stdin = strings.NewReader(text)
		if out, err := lint.CombinedOutput(); err != nil {
			t.Errorf("promtool check metrics: %v\n%s", err, out)
		}
	})
	t.Run("are documented", func(t *testing.T) {
		reference := golden.Read(t, "../../../../docs/reference/metrics.md")
		for _, family := range regexp.MustCompile(`# TYPE (\w+) (\w+)`).FindAllStringSubmatch(text, -1) {
			if row := "| `" + family[1] + "` | " + family[2] + " |"; !strings.Contains(reference, row) {
				t.Errorf("docs/reference/metrics.md lacks the row %s", row)
			}
		}
	})
	t.Run("survive a failed collector", func(t *testing.T) {
		m.exec(`ALTER TABLE mesh.job_runs RENAME TO unavailable`)
		text := m.mustGet(t.Context(), api.FleetMetricsPath)
		if !strings.Contains(text, `mesh_collector_success{collector="jobs"} 0`) || !strings.Contains(text, `mesh_node_up{node="node-0000"} 1`) {
			t.Errorf("want a failed jobs collector and the node metrics, got:\n%s", text)
		}
	})
}

func TestBuildersConnectedIsAbsentWhenUnknown(t *testing.T) {
	t.Parallel()
	var connections atomic.Value
	connections.Store("[]")
	broker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := connections.Load().(string)
		if body == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		io.WriteString(w, body)
	}))
	t.Cleanup(broker.Close)
	m := newMesh(t, 1, 1, func(config *reconcile.Config) { config.Admin.URL = broker.URL })
	m.exec(`INSERT INTO mesh.builders (node, account) VALUES ('node-0000', 'builder.node-0000') ON CONFLICT DO NOTHING`)
	for body, want := range map[string]string{
		`[{"user": "builder.node-0000", "state": "running"}]`: "mesh_builders_connected 1", "[]": "mesh_builders_connected 0", "": "",
	} {
		connections.Store(body)
		text := m.mustGet(t.Context(), api.FleetMetricsPath)
		got := regexp.MustCompile(`(?m)^mesh_builders_connected .*`).FindString(text)
		if got != want || !strings.Contains(text, "\nmesh_builds_unfinished ") {
			t.Errorf("connections %q: series = %q, want %q and mesh_builds_unfinished", body, got, want)
		}
	}
}

func TestEndpointsRequireMeshWidePermission(t *testing.T) {
	t.Parallel()
	m := newMesh(t, 1, 1)
	m.addOperator("anna", api.Grant{Role: "admin"}) // a revocation must leave an administrator
	revoked := m.addOperator("former", api.Grant{Role: api.RoleMetricsScraper})
	reconciletest.Do(m.Mesh, api.OperatorRevoke, api.OperatorGrantIn{Name: "former", Role: api.RoleMetricsScraper})
	for name, c := range map[string]struct {
		token string
		want  int
	}{
		"no token":       {"", http.StatusUnauthorized},
		"unknown token":  {"unknown", http.StatusUnauthorized},
		"revoked role":   {revoked, http.StatusForbidden},
		"builder":        {m.addOperator("ci", api.Grant{Role: "builder"}), http.StatusForbidden},
		"limited viewer": {m.addOperator("dev", api.Grant{Role: "viewer", Scope: "module/app-0000"}), http.StatusForbidden},
		"viewer":         {m.addOperator("ops", api.Grant{Role: "viewer"}), http.StatusOK},
		"scraper":        {m.token, http.StatusOK},
	} {
		for _, path := range []string{api.FleetMetricsPath, api.MetricsTargetsPath} {
			if got := m.get(t.Context(), path, c.token); got.Code != c.want {
				t.Errorf("GET %s with %s = %d, want %d: %s", path, name, got.Code, c.want, got.Body)
			}
		}
	}
	open := m.get(t.Context(), "/metrics", "")
	if text := open.Body.String(); !strings.Contains(text, "mesh_method_seconds") || strings.Contains(text, "node-0000") {
		t.Errorf("GET /metrics without a token = %d, want the process's metrics and no node names:\n%s", open.Code, text)
	}
	ca, err := api.MonitoringCA.Do(t.Context(), m.As("prometheus"), api.None{})
	check(t, err)
	if got, _ := pki.FingerprintPEM([]byte(ca.PEM)); got != pki.ChainFingerprint(m.Config.Certificate) {
		t.Errorf("CA = %s, want the issuer of the controller's certificate", ca.PEM)
	}
}

// reads returns the requests whose cost must not grow faster than the mesh.
func (m mesh) reads() map[string]func(context.Context) {
	return map[string]func(context.Context){
		"scrape":    func(ctx context.Context) { m.mustGet(ctx, api.FleetMetricsPath) },
		"targets":   func(ctx context.Context) { m.mustGet(ctx, api.MetricsTargetsPath) },
		"nodes":     read(m, api.UsageNodes, api.NodeUsageIn{}),
		"workloads": read(m, api.UsageWorkloads, api.WorkloadUsageIn{}),
		"module":    read(m, api.UsageWorkloads, api.WorkloadUsageIn{Module: "app-0001"}),
		"history":   read(m, api.UsageHistory, api.UsageHistoryIn{Node: "node-0001", Range: api.RangeDay}),
	}
}

func read[In, Out any](m mesh, call api.Call[In, Out], in In) func(context.Context) {
	return func(ctx context.Context) {
		_, err := call.Do(ctx, m, in)
		check(m.T, err)
	}
}

func TestQueryCountDoesNotGrowWithMesh(t *testing.T) {
	t.Parallel()
	small, large := newMesh(t, 3, 6).reads(), newMesh(t, 30, 60).reads()
	for name := range small {
		small[name](t.Context()) // the first scrape fills caches
		large[name](t.Context())
		few, many := reconciletest.CountQueries(t.Context(), small[name]), reconciletest.CountQueries(t.Context(), large[name])
		if few == 0 || many != few {
			t.Errorf("%s takes %d queries with 3 nodes and %d with 30, want the same number", name, few, many)
		}
	}
}

// BenchmarkMonitoring measures reads of a mesh with 1,000 nodes and 1,000 modules.
func BenchmarkMonitoring(b *testing.B) {
	reads := newMesh(b, 1000, 1000).reads()
	for _, name := range slices.Sorted(maps.Keys(reads)) {
		b.Run(name, func(b *testing.B) {
			reads[name](b.Context()) // fill the cache of server certificates
			var queries int
			for b.Loop() {
				queries = reconciletest.CountQueries(b.Context(), reads[name])
			}
			b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms")
			b.ReportMetric(float64(queries), "queries")
			b.ReportMetric(0, "ns/op")
		})
	}
}
