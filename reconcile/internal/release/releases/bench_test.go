package releases_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// BenchmarkBatchDeploy deploys 20 replicas in batches of 25%, and one at a time. The hosts are simulated over a real broker.
func BenchmarkBatchDeploy(b *testing.B) {
	const (
		replicas  = 20
		startTime = 500 * time.Millisecond // of a simulated replica
		target    = 0.4
	)
	m, version := reconciletest.New(b), 0
	build := func() {
		version++
		m.Hold(reconciletest.Result(reconciletest.Manifest("shop", strconv.Itoa(version), nil)))
	}
	build()
	capabilities := []string{schema.CapabilityContainers}
	for i := range replicas {
		node := m.Join(fmt.Sprintf("n%d", i+1), capabilities...)
		node.Listen(func(d schema.Declaration) {
			time.Sleep(startTime) // the delay that batches overlap
			node.Report(func(r *schema.Report) {
				reconciletest.Applied(r, d)
				r.Capabilities, r.Resources = capabilities, []schema.ResourceStatus{{ID: "shop/run", Type: schema.TypeContainer, Phase: "running"}}
			})
		})
		reconciletest.Do(m, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: node.Name})
	}
	deploy := func(batch string) time.Duration {
		build()
		started := time.Now()
		r := reconciletest.Do(m, api.ReleaseStart, api.ReleaseIn{Module: "shop", Batch: batch})
		for !r.Done() {
			r = reconciletest.Do(m, api.ReleaseWatch, api.ReleaseWatchIn{ID: r.ID, After: r.Revision})
		}
		done := 0
		for _, s := range r.Steps {
			if s.State == api.StepDone {
				done++
			}
		}
		if done != replicas {
			b.Fatalf("%d replicas were replaced, want %d: %+v", done, replicas, r)
		}
		return time.Since(started)
	}
	deploy("100%")
	var batched, single time.Duration
	for b.Loop() {
		batched += deploy("25%")
		single += deploy("")
	}
	ratio := batched.Seconds() / single.Seconds()
	b.ReportMetric(float64(batched)/float64(b.N), "ns/op")
	b.ReportMetric(ratio, "of-one-at-a-time")
	if ratio > target {
		b.Errorf("batches of 25%% take %.2f of the default's time, want at most %g", ratio, target)
	}
}
