package status_test

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

// read is an API call that the dashboard or `mesh status` makes.
type read struct {
	name, path string
	in         any
}

func readOf[In, Out any](call api.Call[In, Out], in In, variant string) read {
	return read{call.Group + "." + call.Method + variant, call.Path(), in}
}

// send returns the encoded response.
func (r read) send(ctx context.Context, t testing.TB, caller api.Caller) []byte {
	t.Helper()
	body, err := json.Marshal(r.in)
	if err == nil {
		body, err = caller.Post(ctx, r.path, body)
	}
	if err != nil {
		t.Fatalf("%s: %v", r.name, err)
	}
	return body
}

var (
	module = reconciletest.SeededModule(reconciletest.SeededRolledBack)
	reads  = []read{
		readOf(api.SystemStatus, api.None{}, ""),
		readOf(api.SystemAccess, api.AccessIn{Module: module}, ""),
		readOf(api.ModuleOverview, api.ModuleOverviewIn{}, ""),
		readOf(api.ModuleOverview, api.ModuleOverviewIn{Search: "release app-000"}, "/search"),
		readOf(api.ModuleShow, api.ModuleRef{Module: module}, ""),
		readOf(api.ModuleShow, api.ModuleRef{Module: schema.IngressModule}, "/ingress"),
		readOf(api.NodeOverview, api.NodeOverviewIn{}, ""),
		readOf(api.ResourceList, api.ResourceListIn{}, ""),
		readOf(api.ModuleWhy, api.WhyIn{Module: module}, ""),
		readOf(api.ModuleGraph, api.GraphIn{}, ""),
		readOf(api.NodeShow, api.NodeRef{Node: reconciletest.SeededNode(2)}, ""),
		readOf(api.BuildList, api.BuildListIn{}, ""),
		readOf(api.ReleaseList, api.ReleaseListIn{}, ""),
		readOf(api.ReleaseList, api.ReleaseListIn{Module: module}, "/module"),
		readOf(api.ReleaseList, api.ReleaseListIn{Module: schema.IngressModule}, "/ingress"),
		readOf(api.ReleasePreview, api.ReleaseIn{Module: module, Retry: true}, ""),
		readOf(api.EventList, api.EventListIn{}, ""),
		readOf(api.AuditList, api.AuditListIn{}, ""),
		readOf(api.RouteList, api.None{}, ""),
		readOf(api.JobList, api.JobListIn{}, ""),
		readOf(api.JobList, api.JobListIn{Module: reconciletest.SeededModule(reconciletest.SeededScheduled)}, "/module"),
	}
)

// BenchmarkRead measures each call in a mesh of 1,000 nodes and 1,000 modules, including the encoding of its response.
func BenchmarkRead(b *testing.B) {
	m := reconciletest.Seeded(b, 1000, 1000)
	m.ReportUsage()
	for _, r := range reads {
		b.Run(r.name, func(b *testing.B) {
			size := len(r.send(b.Context(), b, m))
			queries := reconciletest.CountQueries(b.Context(), func(ctx context.Context) { r.send(ctx, b, m) })
			for b.Loop() {
				r.send(b.Context(), b, m)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms")
			b.ReportMetric(float64(queries), "queries")
			b.ReportMetric(float64(size)/1000, "kB")
		})
	}
}
