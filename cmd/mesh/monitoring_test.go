package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/promconfig"
	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/promtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// newMeasuredMesh returns a seeded mesh of three nodes and two modules, whose nodes report their use.
func newMeasuredMesh(t *testing.T) *mesh {
	t.Helper()
	endpoint := newControllerEndpoint(t, "127.0.0.1")
	m := reconciletest.Seeded(t, 3, 2, func(c *reconcile.Config) {
		c.Certificate, c.Key, c.MetricsAuth = endpoint.certificate, endpoint.key, true
	})
	m.Uses(reconcile.Registry{URL: fmt.Sprintf("https://127.0.0.1:%d", testenv.FreePort(t))}) // a scrape connects to it
	m.ReportUsage()
	o := endpoint.serve(m.Handler())
	m.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "anna", o.file.Token) })
	return &mesh{m, o}
}

func TestLongMonitoringInitWritesSetupThatPrometheusRuns(t *testing.T) {
	t.Parallel()
	m, dir := newMeasuredMesh(t), filepath.Join(t.TempDir(), "new")
	m.run("monitoring", "init", dir).wantExit(exitDone).wantStdout("created operator prometheus", "--config.file "+dir)
	for command, file := range map[string]string{
		"scrape-config": promconfig.ConfigFile, "rules": promconfig.RulesFile, "grafana": promconfig.GrafanaFile, "ca": promconfig.CAFile,
	} {
		if got, want := m.run("monitoring", command).wantExit(exitDone).stdout, golden.Read(t, filepath.Join(dir, file)); got != want {
			t.Errorf("mesh monitoring %s prints:\n%s\nwant the content of %s:\n%s", command, got, file, want)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, promconfig.TokenFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("token file = %v, %v, want mode 0600", info, err)
	}

	m.run("monitoring", "init", dir, "--operator", "second").wantExit(exitFailed).wantStderr("prometheus.yml already exists")
	other := t.TempDir()
	m.run("monitoring", "init", other).wantExit(exitFailed).wantStderr("operator prometheus already exists", "--operator")
	if left, _ := os.ReadDir(other); len(left) > 0 || m.run("operator", "ls").hasLine("second") {
		t.Errorf("a failed init left an operator or the files %v", left)
	}

	// The seeded mesh has no ingress process and no job runs. The test in e2e/lab covers those queries too.
	queries := slices.DeleteFunc(promtest.DashboardQueries(t), func(query string) bool {
		return strings.Contains(query, "mesh_ingress_") || strings.Contains(query, "mesh_job_") || strings.Contains(query, "mesh_reconcile_")
	})
	promtest.Start(t, dir).Await(append(queries, `up{job="mesh-fleet"} == 1`, `up{job="mesh-controller"} == 1`)...)
}

func TestCapacityIsShownWithoutPermissionToReadUsage(t *testing.T) {
	t.Parallel()
	o := newOperator(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/mesh/capacity/show" {
			fmt.Fprint(w, `{"nodes": [{"node": "n1", "total": {"cpu": 4000}, "used": {"cpu": 1000}}]}`)
			return
		}
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprint(w, `{"code": "FORBIDDEN", "message": "not permitted"}`)
	}))
	o.run("capacity").wantExit(exitDone).wantStdout("3 of 4 unreserved").wantStderr("unused amounts are not shown: not permitted")
}
