package monitoring

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// moduleSamples sums the stored reports of all nodes by module.
type moduleSamples struct {
	used    map[string]*sums // the current CPU and memory
	minutes []trafficMinute  // oldest first
	counted countedMinutes
}

// countedMinutes holds the start of each node's last counted minute, in Unix time by the node's clock.
type countedMinutes map[string]int64

// trafficMinute sums the requests that the ingresses reported for one minute.
type trafficMinute struct {
	start    time.Time
	reported bool // by any ingress
	partial  bool // an ingress did not report, or omitted modules
	modules  map[string]*sums
}

// readModuleSamples reads the modules' current use, and their requests in the given minutes, oldest first. It accepts
// from a node only the use of its assigned modules, and requests only if it is assigned the ingress.
func readModuleSamples(ctx context.Context, q extension.Queryer, starts []time.Time, counted countedMinutes) (moduleSamples, error) {
	samples := moduleSamples{used: map[string]*sums{}, counted: countedMinutes{}}
	for _, start := range starts {
		samples.minutes = append(samples.minutes, trafficMinute{start: start, modules: map[string]*sums{}})
	}
	// Each operator on body would decompress it again.
	rows, err := q.Query(ctx, `
SELECT node, ARRAY(SELECT module FROM mesh.assignments WHERE node = reports.node), received_at, r.agent->'clock', r.inventory->'usage'->'traffic',
  CASE WHEN received_at > mesh.mesh_now() - $1::interval THEN r.inventory->'usage'->'workloads' END
FROM mesh.reports CROSS JOIN jsonb_to_record(body) AS r (agent jsonb, inventory jsonb)`, api.UnreachableAfter)
	if err != nil {
		return samples, fmt.Errorf("read the use of modules: %w", err)
	}
	var node string
	var assigned []string
	var received time.Time
	var clock, traffic, workloads []byte
	_, err = pgx.ForEachRow(rows, []any{&node, &assigned, &received, &clock, &traffic, &workloads}, func() error {
		samples.addWorkloads(decodeOrZero[map[string]schema.WorkloadUsage](workloads), assigned)
		if slices.Contains(assigned, schema.IngressModule) {
			sent := cmp.Or(decodeOrZero[time.Time](clock), received)
			samples.counted[node] = samples.addTraffic(decodeOrZero[[]schema.TrafficMinute](traffic), sent, received, time.Unix(counted[node], 0)).Unix()
		}
		return nil
	})
	if err != nil {
		return samples, fmt.Errorf("read the use of modules: %w", err)
	}
	return samples, nil
}

func (s moduleSamples) addWorkloads(workloads map[string]schema.WorkloadUsage, assigned []string) {
	for id, w := range workloads {
		if !slices.Contains(assigned, schema.ModuleOf(id)) {
			continue
		}
		if cpu := cmp.Or(w.CPUMinute, w.CPU); cpu != nil && plausible(*cpu) { // older hosts have no average of the minute
			sum := sumsOf(s.used, schema.ModuleOf(id))
			sum.cpu, sum.cpuMinutes = min(sum.cpu+*cpu, maxSum), 1
		}
		if w.Memory != nil && plausible(*w.Memory) {
			sum := sumsOf(s.used, schema.ModuleOf(id))
			sum.memory, sum.memoryMinutes = min(sum.memory+*w.Memory, maxSum), 1
		}
	}
}

// addTraffic adds those of a node's minutes that start after last, and returns the start of the last one counted.
//
// The clock's skew cannot be told from a delay in delivery, so its estimate varies between reports. It therefore only
// determines where counting starts, and when to catch up. Otherwise each of the chart's minutes gets the node's next one.
func (s moduleSamples) addTraffic(reported []schema.TrafficMinute, sent, received, last time.Time) time.Time {
	const reportSpan = control.TrafficMinutes * time.Minute
	if last.Sub(sent) > reportSpan { // the node's clock was set back
		last = time.Unix(0, 0)
	}
	skew := received.Sub(sent).Round(time.Minute)
	for i := range s.minutes {
		m, found := &s.minutes[i], false
		next, due := last.Add(time.Minute), m.start.Add(-skew)
		if due.Sub(next) >= reportSpan { // a new ingress, or a gap
			next = due
		}
		for start := next; start.Equal(next) || !start.After(due); start = start.Add(time.Minute) {
			if j := slices.IndexFunc(reported, func(r schema.TrafficMinute) bool { return r.Start.Equal(start) }); j >= 0 {
				m.add(reported[j])
				last, found = start, true
			}
		}
		m.partial = m.partial || !found
	}
	return last
}

func (m *trafficMinute) add(reported schema.TrafficMinute) {
	m.reported, m.partial = true, m.partial || reported.Truncated
	for module, r := range reported.Modules {
		if plausible(r.Count, r.Errors) && plausible(r.Latency...) && len(r.Latency) <= len(latencyBounds)+1 {
			added := sums{requests: r.Count, errors: min(r.Errors, r.Count)}
			for _, n := range r.Latency {
				added.latency = append(added.latency, float64(n))
			}
			sumsOf(m.modules, module).add(added)
		}
	}
}

// These limits keep a faulty node from overflowing a sum, which would stop the recording of all modules.
const (
	maxReported = 1 << 45
	maxSum      = 1 << 55
)

func plausible(numbers ...int64) bool {
	return !slices.ContainsFunc(numbers, func(n int64) bool { return n < 0 || n > maxReported })
}

func sumsOf[K comparable](all map[K]*sums, key K) *sums {
	if all[key] == nil {
		all[key] = &sums{}
	}
	return all[key]
}
