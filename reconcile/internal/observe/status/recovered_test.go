package status_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func summaryOf(m *reconciletest.Mesh, module string) (found api.ModuleSummary) {
	for _, summary := range reconciletest.Do(m, api.ModuleOverview, api.ModuleOverviewIn{}).Modules {
		if summary.Module == module {
			found = summary
		}
	}
	return found
}

func TestRecoveredBuildIsNotBehindAnEarlierSource(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 4, 1)
	module := reconciletest.SeededModule(0)
	execSQL(m, `UPDATE catalogue.sources SET commit = $2, tree = $2 WHERE module = $1`, module, reconciletest.Hex40("earlier"))
	execSQL(m, `UPDATE mesh.builds SET noticed_commit = $2 WHERE module = $1`, module, reconciletest.Hex40("earlier"))
	execSQL(m, `UPDATE mesh.manifests SET build = $2 WHERE module = $1`, module, builds.RecoveredBuild)
	if got := summaryOf(m, module).Summary; got != "live" {
		t.Errorf("summary = %q, want live", got)
	}

	execSQL(m, `UPDATE catalogue.sources SET commit = $2, tree = $2 WHERE module = $1`, module, reconciletest.Hex40("later"))
	if got, want := summaryOf(m, module).Summary, "the newest commit is not built"; got != want {
		t.Errorf("summary after a commit = %q, want %q", got, want)
	}
}

func TestKeptVersionIsNotOfferedTheBuildOfTheBackup(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 4, 1)
	module := reconciletest.SeededModule(0)
	node := reconciletest.SeededNode(0)
	later := "sha256:" + strings.Repeat("a", 64)
	execSQL(m, `UPDATE mesh.declarations SET body = jsonb_set(body, ARRAY['modules', $1], to_jsonb($3::text)) WHERE node = $2`,
		module, node, later)
	execSQL(m, `UPDATE mesh.reports SET body = jsonb_set(body, ARRAY['inventory', 'releases', $1], to_jsonb($3::text)) WHERE node = $2`,
		module, node, later)
	execSQL(m, `UPDATE mesh.node_state SET hash = 'another' WHERE node = $1`, node)
	m.SplitDocuments()
	execSQL(m, `INSERT INTO mesh.kept_versions SELECT module, $2, $3, digest FROM mesh.manifests WHERE module = $1`, module, node, later)

	got := summaryOf(m, module)
	if !strings.Contains(got.Summary, "it was changed on "+node) || got.Next != "mesh why "+module || got.Problem != nil {
		t.Errorf("summary = %q, next = %q, problem = %+v; want the kept change, mesh why and none", got.Summary, got.Next, got.Problem)
	}
}
