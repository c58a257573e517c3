package ingress

import (
	"context"
	"crypto/rand"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
)

// trafficRecorder turns the request metrics into counts per minute, for the dashboard's charts. It only reads the
// metrics, so it adds no work to a request. They omit tunnels, so a request that passes two nodes counts once.
type trafficRecorder struct {
	dir, id string
	log     *slog.Logger
	source  *prometheus.Registry
	totals  map[string]control.Requests // at the end of the last recorded minute
	minutes []control.TrafficMinute
}

func newTrafficRecorder(config Config, m *metrics) *trafficRecorder {
	source := prometheus.NewRegistry()
	source.MustRegister(m.requests, m.duration)
	return &trafficRecorder{dir: config.Dir, id: rand.Text(), log: config.Log, source: source}
}

// run records each minute as it ends, and the unfinished one when ctx is done.
func (r *trafficRecorder) run(ctx context.Context) {
	for stopping := false; !stopping; {
		now := clock.Now()
		start := now.Truncate(time.Minute)
		select {
		case <-ctx.Done():
			stopping = true
		case <-time.After(start.Add(time.Minute).Sub(now)):
		}
		if err := r.record(start); err != nil {
			r.log.Warn("failed to record request counts", "error", err)
		}
	}
}

// record attributes the requests since its last call to the minute that begins at start.
func (r *trafficRecorder) record(start time.Time) error {
	totals, err := r.readTotals()
	if err != nil {
		return err
	}
	minute := control.TrafficMinute{Start: start, Modules: map[string]control.Requests{}}
	for module, total := range totals {
		if added := total.Plus(-1, r.totals[module]); added.Count > 0 || len(added.Latency) > 0 {
			minute.Modules[module] = added
		}
	}
	r.minutes = slices.DeleteFunc(r.minutes, func(m control.TrafficMinute) bool {
		return start.Sub(m.Start).Abs() > control.TrafficMinutes*time.Minute
	})
	r.totals, r.minutes = totals, append(r.minutes, minute)
	return control.WriteTraffic(r.dir, r.id, r.minutes)
}

// readTotals returns each module's requests since the process started.
func (r *trafficRecorder) readTotals() (map[string]control.Requests, error) {
	families, err := r.source.Gather()
	totals := map[string]control.Requests{}
	for _, family := range families {
		for _, series := range family.GetMetric() {
			labels := map[string]string{}
			for _, label := range series.GetLabel() {
				labels[label.GetName()] = label.GetValue()
			}
			requests := control.Requests{Count: int64(series.GetCounter().GetValue())}
			if strings.HasPrefix(labels["code"], "5") {
				requests.Errors = requests.Count
			}
			if histogram := series.GetHistogram(); histogram != nil {
				var below uint64
				for _, bucket := range histogram.GetBucket() {
					requests.Latency = append(requests.Latency, int64(bucket.GetCumulativeCount()-below)) //nolint:gosec // a count of requests
					below = bucket.GetCumulativeCount()
				}
				requests.Latency = append(requests.Latency, int64(histogram.GetSampleCount()-below)) //nolint:gosec // a count of requests
			}
			if module := labels["module"]; module != "" {
				totals[module] = totals[module].Plus(1, requests)
			}
		}
	}
	return totals, err
}
