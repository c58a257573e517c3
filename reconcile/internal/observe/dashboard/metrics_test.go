package dashboard_test

import (
	"html"
	"net/http"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// fillModuleHistory gives every module full rings, except for one outage in each.
func fillModuleHistory(m *reconciletest.Mesh) {
	execSQL(m, `
INSERT INTO mesh.module_history
  (module, step, slot, at, cpu, memory, requests, errors, cpu_minutes, memory_minutes, request_minutes, partial_minutes, latency)
SELECT module, step, start / step % points, to_timestamp(start), minutes * 420 * load, minutes * (380 - i) * 2^20, minutes * 900 * load,
  minutes * CASE WHEN i BETWEEN 20 AND 23 THEN 60 * load ELSE (i % 7 = 0)::int END, minutes, minutes, minutes, (i = 20)::int,
  ARRAY[100, 250, 300, 150 * load, 45 * load ^ 2, CASE WHEN i BETWEEN 20 AND 23 THEN 120 ELSE 8 END]
FROM mesh.manifests, (VALUES (60, 1, 60), (900, 15, 96), (7200, 120, 84)) AS ring (step, minutes, points), generate_series(1, points - 1) AS i,
  LATERAL (SELECT (extract(epoch FROM now())::bigint / step - i) * step, 1 + 0.4 * sin(i / 6.0) + 0.08 * sin(i * 1.3)) AS point (start, load)
WHERE i NOT BETWEEN 40 AND 43 ON CONFLICT DO NOTHING`)
	execSQL(m, `ANALYZE mesh.module_history`)
}

func TestMetricsPageShowsChartsAndReleasesToItsModulesOperator(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 3, 2)
	c, path := signIn(m, "dev", api.Grant{Role: "viewer", Scope: "module/" + liveModule}), "/modules/"+liveModule+"/metrics"
	c.get(path).wantStatus(http.StatusOK).wantText("No measurements in this period", "No ingress has reported").wantNoText(`class="curve`)
	signIn(m, "root", admin).get("/modules/ingress/metrics").wantText("has no route", "Memory").wantNoText("Latency")

	fillModuleHistory(m)
	execSQL(m, `UPDATE mesh.releases SET status = status || jsonb_build_object('reason', $1::text)`, markup)
	c.get(path).wantText("Requests per minute", "Errors (5xx)", "Latency", "CPU", "Memory", `class="curve`, "too low for 1 minute").
		wantNoText("No measurements", `class="release"`) // the seeded releases are older than an hour
	for _, period := range []string{"day", "week"} {
		c.get(path+"?range="+period).wantText(`class="release"`, "/releases/", html.EscapeString(markup)).wantNoText(markup, "ZgotmplZ", "NaN")
	}
	c.get(path + "?range=year").wantStatus(http.StatusBadRequest).wantText("use hour, day or week")
	c.get("/modules/" + reconciletest.SeededModule(1) + "/metrics").wantStatus(http.StatusForbidden)
}

func TestEventsPageKeepsNamesInSentencesAsText(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	execSQL(m, `UPDATE mesh.outbox SET data = data || jsonb_build_object('by', $1::text, 'message', $1::text)`, markup)
	signIn(m, "root", admin).get("/events").wantNoText(markup).
		wantText(`A new version of <a href="/modules/`+liveModule+`">`, ` by <span class="named">`+html.EscapeString(markup)+`</span> succeeded.`)
}

func TestLongBrowserShowsMetricsAndEvents(t *testing.T) {
	m := reconciletest.Seeded(t, 3, 6)
	b := newBrowser(t, m.Handler())
	b.visit(newLink(m, "ops", admin))
	b.follow("#confirm")
	b.visit("/modules/" + rolledBackModule + "/metrics")
	b.inspect("metrics-empty")
	fillModuleHistory(m)
	b.await("in total")
	b.follow("#range-day")
	b.await("rolled back")
	b.inspect("metrics")
	b.visit("/events")
	b.inspect("events")
}

// BenchmarkMetricsPage adds full charts to the mesh of [BenchmarkPages].
func BenchmarkMetricsPage(b *testing.B) {
	const size, target = 1000, 300 * time.Millisecond
	m := newSeededMesh(b, size, size)
	fillModuleHistory(m.Mesh)
	root := signIn(m.Mesh, "root", admin)
	for _, test := range [][2]string{{liveModule, "hour"}, {liveModule, "day"}, {liveModule, "week"}, {"ingress", "week"}} {
		b.Run(test[0]+"_"+test[1], func(b *testing.B) {
			c := &client{b, root.handler, root.cookies}
			for b.Loop() {
				c.get("/modules/" + test[0] + "/metrics?range=" + test[1]).wantStatus(http.StatusOK)
			}
			mean := b.Elapsed() / time.Duration(b.N)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(mean.Seconds()*1000, "ms")
			if mean > target {
				b.Errorf("the page took %s, want at most %s", mean, target)
			}
		})
	}
}
