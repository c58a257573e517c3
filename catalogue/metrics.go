package catalogue

import (
	"maps"

	"github.com/prometheus/client_golang/prometheus"
)

// metrics holds the service's metrics. Git metrics are in package source.
type metrics struct {
	repositories *prometheus.GaugeVec
	parsed       prometheus.Counter
	read         prometheus.Histogram
	notices      *prometheus.CounterVec
}

func newMetrics(registry prometheus.Registerer) *metrics {
	m := &metrics{
		repositories: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "mesh_catalogue_repositories", Help: "Watched repositories. A state that no repository is in has no series.",
		}, []string{"state"}),
		parsed: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "mesh_catalogue_parsed_total", Help: "module.json files parsed.",
		}),
		read: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: "mesh_catalogue_read_seconds", Help: "Time to fetch, parse and record one commit.",
			Buckets: prometheus.ExponentialBuckets(0.01, 4, 8),
		}),
		notices: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mesh_catalogue_notices_total", Help: "Incoming webhooks, by forge and outcome.",
		}, []string{"forge", "outcome"}),
	}
	if registry != nil {
		registry.MustRegister(m.repositories, m.parsed, m.read, m.notices)
	}
	return m
}

func (m *metrics) updateRepositoryGauges(list []repository) {
	states := map[string]float64{}
	for _, r := range list {
		switch {
		case r.Removed:
		case r.Suspended:
			states["suspended"]++
		default:
			states[r.State]++
		}
	}
	m.repositories.Reset()
	for state := range maps.Keys(states) {
		m.repositories.WithLabelValues(state).Set(states[state])
	}
}
