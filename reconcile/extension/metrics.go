package extension

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// metrics holds one controller's Prometheus metrics, in its own Prometheus registry rather than the global
// one.
type metrics struct {
	registry *prometheus.Registry
	calls    *prometheus.HistogramVec
	runs     *prometheus.HistogramVec
}

func newMetrics() *metrics {
	m := &metrics{
		registry: prometheus.NewRegistry(),
		calls: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "mesh_method_seconds", Help: "Duration of API calls, by method and code (OK or the error code).",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 8),
		}, []string{"method", "code"}),
		runs: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "mesh_reconcile_seconds", Help: "Duration of reconciler runs, by reconciler and outcome.",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 8),
		}, []string{"reconciler", "outcome"}),
	}
	m.registry.MustRegister(m.calls, m.runs, collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

func (m *metrics) observeRun(reconciler, outcome string, took time.Duration) {
	m.runs.WithLabelValues(reconciler, outcome).Observe(took.Seconds())
}

func (m *metrics) observeCall(method, code string, took time.Duration) {
	m.calls.WithLabelValues(method, code).Observe(took.Seconds())
}

func (m *metrics) handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{})
}
