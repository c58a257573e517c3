package dashboard_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/observe/dashboard"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// Modules of a seeded mesh.
var (
	liveModule       = reconciletest.SeededModule(reconciletest.SeededLive)
	rolledBackModule = reconciletest.SeededModule(reconciletest.SeededRolledBack)
	unbuiltModule    = reconciletest.SeededModule(reconciletest.SeededUnbuilt)
)

// seededMesh adds a pending batch and a job run per module to a seeded mesh, so that every route has an object.
type seededMesh struct {
	*reconciletest.Mesh
	batch string
}

func newSeededMesh(t testing.TB, nodes, modules int) seededMesh {
	t.Helper()
	m := seededMesh{Mesh: reconciletest.Seeded(t, nodes, modules)}
	reconciletest.Do(m.Mesh, api.OperatorAdd, api.OperatorAddIn{Name: "approver", Grants: []api.Grant{admin}})
	m.batch = reconciletest.Do(m.Mesh, api.NodePruneMany, api.NodePruneManyIn{
		Nodes: []string{reconciletest.SeededNode(0), reconciletest.SeededNode(1)}, Reason: "disks are filling up",
	}).BatchID
	addJobRuns(m.Mesh)
	m.ReportUsage()
	m.DropQueuedWork()
	return m
}

// addJobRuns gives each module a finished run with the ID run-MODULE.
func addJobRuns(m *reconciletest.Mesh) {
	execSQL(m, `
INSERT INTO mesh.job_runs
  (id, module, job, node, trigger, requested_by, wake_kind, wake_key, max_duration, state, confirmed, exit_code, log, started_at, ended_at)
SELECT 'run-' || module, module, 'reindex', (SELECT min(name) FROM mesh.nodes), 'schedule', '', '', '', '1 hour', 'succeeded', true, 0,
  'indexed 1204 products', now() - interval '14 s', now()
FROM catalogue.sources`)
}

// request is a route with its wildcards filled in.
type request struct {
	dashboard.Route
	method, path string
}

// requests returns a request for each route, about the given module.
func (m seededMesh) requests(module string) (all []request) {
	m.T.Helper()
	wildcards := strings.NewReplacer(
		"{$}", "", "{operation}", "absent", "{push}", "absent", "{generation}", "absent", "{backupRun}", "absent",
		"{module}", module, "{node}", reconciletest.SeededNode(0), "{batch}", m.batch, "{run}", "run-"+module,
		"{build}", queryValue[string](m.Mesh, `SELECT id FROM mesh.builds WHERE module = $1 ORDER BY requested_at DESC LIMIT 1`, module),
		"{release}", fmt.Sprint(queryValue[int64](m.Mesh, `SELECT max(id) FROM mesh.releases WHERE module = $1`, module)),
	)
	for _, route := range dashboard.Routes() {
		method, path, _ := strings.Cut(wildcards.Replace(route.Pattern), " ")
		if strings.Contains(path, "{") {
			m.T.Fatalf("route %s has a wildcard without a test value", route.Pattern)
		}
		all = append(all, request{route, method, path})
	}
	return all
}

// pages returns the requests that show a signed-in operator a page.
func (m seededMesh) pages(module string) (pages []request) {
	for _, r := range m.requests(module) {
		if r.method == "GET" && !r.Public && r.path != "/session" && !strings.Contains(r.path, "/absent") {
			pages = append(pages, r)
		}
	}
	return pages
}

// changes summarises the tables that actions write to, and counts all audited changes.
func (m seededMesh) changes() string {
	return queryValue[string](m.Mesh, `
SELECT format('%s builds, %s releases, %s restarts, %s approvals, %s reservations, %s calls',
  (SELECT count(*) FROM mesh.builds), (SELECT count(*) FROM mesh.releases), (SELECT count(*) FROM mesh.commands WHERE kind = 'resource.restart'),
  (SELECT count(*) FROM mesh.batch_approvals), (SELECT count(*) FROM mesh.reservations),
  (SELECT count(*) FROM mesh.audit_records WHERE outcome <> 'FORBIDDEN'))`)
}
