package builder

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mesh-control/mesh/schema"
)

// metrics holds a worker's Prometheus metrics. A nil *metrics records nothing.
type metrics struct {
	builds   *prometheus.CounterVec
	seconds  *prometheus.HistogramVec
	building prometheus.Gauge
}

func newMetrics(registry prometheus.Registerer) *metrics {
	m := &metrics{
		builds: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mesh_builder_builds_total",
			Help: "Finished builds, by outcome (built, unchanged, failed, cancelled or refused) and the failure's reason code.",
		}, []string{"outcome", "reason"}),
		seconds: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "mesh_builder_build_seconds", Help: "Duration of finished builds, by outcome.",
			Buckets: prometheus.ExponentialBuckets(0.1, 4, 8),
		}, []string{"outcome"}),
		building: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "mesh_builder_building", Help: "Builds in progress.",
		}),
	}
	registry.MustRegister(m.builds, m.seconds, m.building)
	return m
}

// trackRunningBuild counts a build as in progress until the caller calls done.
func (m *metrics) trackRunningBuild() (done func()) {
	if m == nil {
		return func() {}
	}
	m.building.Inc()
	return m.building.Dec
}

func (m *metrics) observeResult(result schema.Result) {
	if m == nil {
		return
	}
	reason := ""
	if result.Error != nil {
		reason = result.Error.Reason
	}
	m.builds.WithLabelValues(string(result.Outcome), reason).Inc()
	m.seconds.WithLabelValues(string(result.Outcome)).Observe(result.Ended.Sub(result.Started).Seconds())
}
