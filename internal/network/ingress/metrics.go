package ingress

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/network/listen"
)

// metrics has no label whose value a client chooses, so clients cannot grow it.
type metrics struct {
	registry    *prometheus.Registry
	requests    *prometheus.CounterVec
	duration    *prometheus.HistogramVec
	forwarded   *prometheus.CounterVec
	droppedLogs prometheus.Counter
}

func newMetrics(s *Server) *metrics {
	m := &metrics{
		registry: listen.NewMetrics(),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mesh_ingress_requests_total", Help: "Finished requests, by HTTP status.",
		}, []string{"module", "code"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "mesh_ingress_request_seconds", Help: "Duration of requests, except upgraded connections such as WebSockets.",
			Buckets: control.LatencyBounds(),
		}, []string{"module"}),
		forwarded: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "mesh_ingress_forwarded_total", Help: "Requests sent to another node.",
		}, []string{"node"}),
		droppedLogs: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "mesh_ingress_access_log_dropped_total", Help: "Access log lines that were not written.",
		}),
	}
	gauge := func(opts prometheus.GaugeOpts, value func() int64) prometheus.Collector {
		return prometheus.NewGaugeFunc(opts, func() float64 { return float64(value()) })
	}
	m.registry.MustRegister(m.requests, m.duration, m.forwarded, m.droppedLogs,
		gauge(prometheus.GaugeOpts{Name: "mesh_ingress_connections", Help: "Open client and peer connections."}, s.openConnections),
		gauge(prometheus.GaugeOpts{
			Name: "mesh_ingress_active_requests", Help: "Requests in progress, including those from other nodes but not WebSockets.",
		}, s.active.Load),
		gauge(prometheus.GaugeOpts{Name: "mesh_ingress_waiting_requests", Help: "Requests waiting for a replica."}, s.waiting.Load),
	)
	return m
}

// successSeries holds the series for a route's responses with status 200, which would otherwise be looked up for each.
type successSeries struct {
	requests prometheus.Counter
	duration prometheus.Observer
}

func (m *metrics) observe(x *exchange, elapsed time.Duration) {
	if x.route != nil && x.status == http.StatusOK {
		series := x.route.success.Load()
		if series == nil {
			series = &successSeries{m.requests.WithLabelValues(x.module(), "200"), m.duration.WithLabelValues(x.module())}
			x.route.success.Store(series)
		}
		series.requests.Inc()
		series.duration.Observe(elapsed.Seconds())
		return
	}
	module := cmp.Or(x.answeredBy, x.module())
	m.requests.WithLabelValues(module, strconv.Itoa(x.status)).Inc()
	if x.status != http.StatusSwitchingProtocols {
		m.duration.WithLabelValues(module).Observe(elapsed.Seconds())
	}
}
