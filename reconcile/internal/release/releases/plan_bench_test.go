package releases_test

import (
	"math"
	"runtime"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// BenchmarkPlanAllocation compares the plans of one module with 12 replicas among 30 and among 300 nodes and modules.
func BenchmarkPlanAllocation(b *testing.B) {
	small := measurePlans(b, 30)
	large := measurePlans(b, 300)
	b.ReportMetric(0, "ns/op")
	for _, name := range []string{"deploy", "rollback", "scale", "config"} {
		ratio := large[name] / small[name]
		b.ReportMetric(large[name]/1e6, name+"-MB")
		b.ReportMetric(ratio, name+"-of-30-nodes")
		if ratio > 1.5 {
			b.Errorf("the plan of a %s allocates %.2f MB, which is %.2f times as much, want at most 1.5", name, large[name]/1e6, ratio)
		}
	}
}

// measurePlans returns the bytes that each kind of plan allocates.
func measurePlans(b *testing.B, size int) map[string]float64 {
	const replicas = 12
	m := reconciletest.SeededWithReplicas(b, size, size, replicas)
	module := reconciletest.SeededModule(reconciletest.SeededRolledBack)
	measure := func(in api.ReleaseIn) float64 {
		in.Module = module
		in.Retry = true
		least := math.Inf(1) // the controller's periodic work falls into some of the rounds
		for range 5 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			plan := reconciletest.Do(m, api.ReleasePreview, in)
			runtime.ReadMemStats(&after)
			if len(plan.Steps) < replicas {
				b.Fatalf("the plan of %+v = %+v, want a step for each replica", in, plan)
			}
			least = min(least, float64(after.TotalAlloc-before.TotalAlloc))
		}
		return least
	}
	bytes := map[string]float64{}
	bytes["deploy"] = measure(api.ReleaseIn{})
	bytes["rollback"] = measure(api.ReleaseIn{Kind: api.ReleaseRollback})
	bytes["scale"] = measure(api.ReleaseIn{Kind: api.ReleaseScale, Counts: map[string]int{"run": 2}})
	reconciletest.Do(m, api.ConfigChange, api.ConfigChangeIn{Module: module, Set: map[string]string{"THEME": "dark"}})
	m.DropQueuedWork()
	bytes["config"] = measure(api.ReleaseIn{KeepBuild: true})
	return bytes
}
