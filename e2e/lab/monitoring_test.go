package lab

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/promtest"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestPrometheusScrapesMesh(t *testing.T) {
	f := sharedFleet(t)
	const setup = "/tmp/monitoring"
	f.runMesh("monitoring", "init", setup)
	t.Cleanup(func() {
		f.runMesh("operator", "rm", "prometheus", "-y")
		f.mustRun(f.m1, "rm", "-r", setup)
	})
	dir := t.TempDir()
	f.must(os.CopyFS(dir, os.DirFS(f.m1.Path(setup))))
	prometheus := promtest.Start(t, dir) // before the deploy, so that it must discover the new targets

	f.deployMetered()
	f.runMesh("run", "metered/tidy")
	// A rate needs two different samples, so each request must be scraped before the next.
	for _, count := range []string{"1", "2"} {
		f.mustRun(f.m3, "curl", "-fsk", "--connect-to", "::"+f.m2.Address, "https://metered.example.org/metrics.txt")
		prometheus.Await(`mesh_ingress_requests_total{job="mesh-ingress", instance="m2", module="metered"} >= ` + count)
	}

	prometheus.Await(slices.Concat(promtest.DashboardQueries(t), promtest.RuleMetrics(), []string{
		`count(mesh_node_up == 1 and mesh_node_memory_used_bytes > 0 and mesh_node_cpu_used_cores) >= 3`,
		`min(mesh_collector_success) == 1`,
		`metered_visitors{job="mesh-application", module="metered", node="m2", resource="server"} == 42`,
		`0 < mesh_workload_memory_used_bytes{module="metered"} < mesh_workload_memory_limit_bytes`,
		`mesh_workload_cpu_used_cores{module="controller"} > 0`,
		`mesh_release_last_succeeded{module="metered"} == 1`,
		`mesh_job_last_succeeded{module="metered", name="tidy"} == 1`,
		`mesh_certificate_expiry_timestamp_seconds{name="broker", source="server"} > time()`,
	})...)

	var top api.WorkloadUsageOut
	f.runMeshJSON(&top, "top", "containers", "metered")
	if len(top.Workloads) != 1 || top.Workloads[0].Node != "m2" || top.Workloads[0].Used.Memory == nil {
		t.Errorf("mesh top containers = %+v, want the measured server on m2", top)
	}
	t.Log("\n" + strings.Join([]string{f.runMesh("top"), f.runMesh("top", "containers"), f.runMesh("capacity")}, "\n"))
}

// deployMetered runs testdata/metered on m2 until the test ends, behind an ingress that serves metrics.
func (f fleet) deployMetered() {
	f.Helper()
	f.addRepository("metered", nil)
	f.runMesh("build", "ingress", "metered")
	f.runMesh("assign", "ingress", "--node", "m2", "--set", "metrics-address=:9180")
	f.runMesh("assign", "metered", "--node", "m2")
	f.Cleanup(func() {
		f.runMesh("unassign", "metered", "--node", "m2", "-y")
		f.runMesh("unassign", "ingress", "--node", "m2", "-y")
		f.runMesh("push", "m2", "-y")
	})
	f.runMesh("deploy", "metered", "-y")
	f.runMesh("deploy", "ingress", "-y") // if an earlier test left it running, only its own deploy applies the setting
}
