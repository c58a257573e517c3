package monitoring

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

var latencyBounds = control.LatencyBounds()

func showModuleHistory(ctx context.Context, c *extension.MethodContext, in api.ModuleUsageIn) (api.ModuleUsageOut, error) {
	r, known := moduleRings[cmp.Or(in.Range, api.RangeHour)]
	if !known {
		return api.ModuleUsageOut{}, &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("unknown range %.40q", in.Range), Remedy: "use hour, day or week",
		}
	}
	if in.Module == "" {
		return api.ModuleUsageOut{}, &api.Error{Code: api.CodeInvalidInput, Message: "the field module is required", Remedy: "mesh module ls"}
	}
	if err := inventory.RequireModule(ctx, c.Tx, in.Module); err != nil {
		return api.ModuleUsageOut{}, err
	}
	out := api.ModuleUsageOut{Module: in.Module, To: c.Clock.Now().Truncate(time.Minute), StepSeconds: r.seconds()}
	out.From = out.To.Add(-r.span())
	rows, err := c.Tx.Query(ctx, `
SELECT at, cpu, memory, requests, errors, cpu_minutes, memory_minutes, request_minutes, partial_minutes, latency::float8[]
FROM mesh.module_history WHERE module = $1 AND step = $2 AND at >= $3 AND at < $4 ORDER BY at`, in.Module, out.StepSeconds, out.From, out.To)
	if err != nil {
		return out, fmt.Errorf("read the history of module %s: %w", in.Module, err)
	}
	var total sums
	out.Points, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (p api.ModuleUsagePoint, err error) {
		var s sums
		err = row.Scan(&p.At, &s.cpu, &s.memory, &s.requests, &s.errors, &s.cpuMinutes, &s.memoryMinutes, &s.requestMinutes, &s.partialMinutes, &s.latency)
		p.Used, p.Traffic = api.Use{CPU: average(s.cpu, s.cpuMinutes), Memory: average(s.memory, s.memoryMinutes)}, s.traffic()
		total.add(s)
		return p, err
	})
	out.Traffic = total.traffic()
	return out, err
}

func average(sum int64, count int) *int64 {
	if count == 0 {
		return nil
	}
	return new((sum + int64(count/2)) / int64(count))
}

func (s *sums) traffic() *api.Traffic {
	if s.requestMinutes == 0 {
		return nil
	}
	traffic := &api.Traffic{Minutes: s.requestMinutes, PartialMinutes: s.partialMinutes, Requests: s.requests, Errors: s.errors}
	var timed float64
	for _, n := range s.latency {
		timed += n
	}
	if timed > 0 {
		traffic.Latency = &api.Latency{P50: s.latencyAt(0.5 * timed), P95: s.latencyAt(0.95 * timed), P99: s.latencyAt(0.99 * timed)}
	}
	return traffic
}

// latencyAt estimates the milliseconds of the request with the given rank, as Prometheus's histogram_quantile does.
func (s *sums) latencyAt(rank float64) float64 {
	var lower float64
	for i, n := range s.latency[:min(len(s.latency), len(latencyBounds))] {
		if rank <= n {
			return math.Round((lower+(latencyBounds[i]-lower)*rank/n)*1e4) / 10
		}
		rank, lower = rank-n, latencyBounds[i]
	}
	return 1000 * lower
}
