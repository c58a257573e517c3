package placement_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/placement"
)

// newFleet returns nodes with varying amounts of free capacity.
func newFleet(size, gpusEach int) []*placement.Node {
	nodes := newNodes(size)
	for i, n := range nodes {
		n.Labels["zone"] = fmt.Sprint(i % 10)
		n.Used = placement.Amounts{CPU: int64(i%7) * 1000, Memory: int64(i%15) * gib}
		withGPUs(gpusEach, int64(gpusEach*i))(n)
	}
	return nodes
}

func benchmarkShortlistAndFull(b *testing.B, name string, r placement.Request, nodes []*placement.Node) {
	for _, full := range []bool{false, true} {
		b.Run(fmt.Sprintf("%s/full=%v", name, full), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if result := placement.Plan(r, nodes, placement.Options{Full: full}); len(result.Chosen) == 0 {
					b.Fatal(result.Unschedulable())
				}
			}
		})
	}
}

// BenchmarkPlan measures single-threaded placement of one request, evaluating either the top-scoring nodes or
// all nodes.
func BenchmarkPlan(b *testing.B) {
	for _, size := range []int{100, 1_000, 5_000, 10_000} {
		nodes := newFleet(size, 4)
		benchmarkShortlistAndFull(b, fmt.Sprintf("plain/nodes=%d", size), newRequest(nil), nodes)
		benchmarkShortlistAndFull(b, fmt.Sprintf("devices/nodes=%d", size), gpuRequest(2, "nvlink-all"), nodes)
	}
}

// BenchmarkPlanMany repeats one request on 5,000 nodes with cached rankings. One node changes between calls
// to Plan.
func BenchmarkPlanMany(b *testing.B) {
	nodes, options, at := newFleet(5000, 0), placement.Options{Surveys: &placement.Surveys{}}, map[string]int{}
	for i, n := range nodes {
		at[n.ID] = i
	}
	for b.Loop() {
		chosen := at[placement.Plan(newRequest(nil), nodes, options).Chosen[0].Node]
		changed := *nodes[chosen]
		nodes[chosen] = &changed
	}
}

// BenchmarkPlanGrowth plans on 5,000 nodes with increasing numbers of devices and of time-limited
// reservations.
func BenchmarkPlanGrowth(b *testing.B) {
	for _, devices := range []int{2, 4, 8, 16} {
		benchmarkShortlistAndFull(b, fmt.Sprintf("devices=%d", 5000*devices), gpuRequest(2, "nvlink-all"), newFleet(5000, devices))
	}
	for _, each := range []int{0, 5, 10, 20} {
		nodes := newFleet(5000, 0)
		for _, n := range nodes {
			for range each {
				n.Take(placement.Hold{During: placement.During{From: now.Add(-time.Hour), To: now.Add(time.Hour)}}, true)
			}
		}
		benchmarkShortlistAndFull(b, fmt.Sprintf("reservations=%d", 5000*each), newRequest(nil), nodes)
	}
}
