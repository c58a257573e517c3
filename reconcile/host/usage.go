package host

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/schema"
)

// runningWorkloads returns the containers and services to measure, by resource ID.
func runningWorkloads(wanted []DesiredResource, s machineSnapshot) map[string]usage.Workload {
	workloads := map[string]usage.Workload{}
	for _, w := range wanted {
		if c := s.containers[w.ID]; c.Running() {
			workload := usage.Workload{PID: c.PID, Container: c.ID}
			if w.Limits != nil && s.observed.Items[w.ID].Spec == w.Spec { // an older version may have other limits
				workload.Limits = *w.Limits
			}
			workloads[w.ID] = workload
		} else if service := s.services[w.ID]; service.Running {
			workloads[w.ID] = usage.Workload{PID: service.Pid}
		}
	}
	return workloads
}

// measureUsage samples the machine and its workloads. Use is measured only for a report, and a change in use never
// causes one.
func (ir *inventoryReader) measureUsage(capacity machineCapacity, diskFree int64) schema.Usage {
	ir.node.mu.Lock()
	workloads := ir.node.modules.allWorkloads()
	ir.node.mu.Unlock()
	sample := ir.sampler.Sample(time.Now(), capacity.limitedBy, workloads)
	if capacity.Disk > 0 {
		sample.Disk = new(capacity.Disk - diskFree)
	}
	sample.Traffic = ir.readTraffic(clock.Now())
	return sample
}

// maxTrafficModules limits the modules per minute of a report. Each adds about 200 bytes to the report.
const maxTrafficModules = 100

// readTraffic returns the requests to the busiest modules that the node's ingress finished in the last minutes.
func (ir *inventoryReader) readTraffic(now time.Time) (minutes []schema.TrafficMinute) {
	for _, recorded := range ir.ingressClient().Traffic(now) {
		modules := slices.SortedFunc(maps.Keys(recorded.Modules), func(a, b string) int {
			return cmp.Or(cmp.Compare(recorded.Modules[b].Count, recorded.Modules[a].Count), cmp.Compare(a, b))
		})
		minute := schema.TrafficMinute{Start: recorded.Start, Modules: map[string]schema.Requests{}, Truncated: len(modules) > maxTrafficModules}
		for _, module := range modules[:min(len(modules), maxTrafficModules)] {
			minute.Modules[module] = schema.Requests(recorded.Modules[module])
		}
		minutes = append(minutes, minute)
	}
	return minutes
}
