package status_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func wantError(t *testing.T, err error, code, text string) {
	t.Helper()
	if apiErr := (*api.Error)(nil); !errors.As(err, &apiErr) || apiErr.Code != code || !strings.Contains(apiErr.Message, text) {
		t.Errorf("error = %v, want %s containing %q", err, code, text)
	}
}

func execSQL(m *reconciletest.Mesh, sql string, args ...any) {
	m.T.Helper()
	if _, err := m.Pool.Exec(m.T.Context(), sql, args...); err != nil {
		m.T.Fatal(err)
	}
}

func namesOf(modules []api.ModuleSummary) string {
	var names []string
	for _, m := range modules {
		names = append(names, m.Module)
	}
	return strings.Join(names, " ")
}

func TestOverviewFollowsEachCommitToItsReplicas(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 4, 6)
	out := reconciletest.Do(m, api.ModuleOverview, api.ModuleOverviewIn{})
	var got []string
	for _, s := range out.Modules {
		line := fmt.Sprintf("%s %s %d/%d, runs %q: %s", s.Module, s.Health, s.Replicas.Ready, s.Replicas.Wanted, s.Deployed.Commit.Subject, s.Summary)
		if s.Problem != nil {
			line += fmt.Sprintf(" (%s: %s)", s.Problem.Stage, s.Problem.Cause)
		}
		got = append(got, line)
	}
	want := []string{
		`app-0001 problem 3/3, runs "app-0001: release version 2": the build failed (build: main.go:7:2: undefined: greet)`,
		`app-0002 problem 3/3, runs "app-0002: release version 1": app-0002 v3 was rolled back (release: run: exited with code 1)`,
		`app-0003 problem 0/3, runs "app-0003: release version 2": 0 of 3 replicas ready: failing on node-0000 ` +
			`(replicas: app-0003/run: process does not stay up)`,
		`app-0004 behind 3/3, runs "app-0004: release version 2": the newest commit is not built`,
		`app-0000 live 3/3, runs "app-0000: release version 2": live`,
		`app-0005 live 3/3, runs "app-0005: release version 2": live`,
		`ingress live 4/4, runs "ingress: release version 2": live`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("overview:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if totals := map[string]int{api.HealthProblem: 3, api.HealthBehind: 1, api.HealthLive: 3}; !maps.Equal(out.Totals, totals) {
		t.Errorf("totals = %v, want %v", out.Totals, totals)
	}
	if unbuilt := out.Modules[3]; unbuilt.Commit.Subject != "app-0004: release version 3" || unbuilt.Routes[0].Host != "app-0004.example.org" {
		t.Errorf("commit = %+v and routes = %+v, want version 3 and the module's host", unbuilt.Commit, unbuilt.Routes)
	}
}

func TestModuleHealthFollowsChanges(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 3, 1)
	name := reconciletest.SeededModule(reconciletest.SeededLive)
	step := func(sql, health, summary string) {
		t.Helper()
		execSQL(m, sql, name)
		m.SplitDocuments()
		if got := reconciletest.Do(m, api.ModuleShow, api.ModuleRef{Module: name}); got.Health != health || !strings.Contains(got.Summary, summary) {
			t.Errorf("health = %s (%s), want %s (%s)", got.Health, got.Summary, health, summary)
		}
	}
	step(`UPDATE mesh.node_state SET hash = 'new', document = jsonb_insert(document, '{resources,0}',
  jsonb_build_object('id', $1::text || '/cache', 'type', 'directory', 'path', '/srv/cache'))`, api.HealthBehind, "its configuration has changed")
	step(`UPDATE mesh.node_state SET hash = 'newer', document = jsonb_set(document, ARRAY['modules', $1], '"sha256:new"')`,
		api.HealthBehind, "built, not deployed")
	step(`INSERT INTO mesh.stopped_modules VALUES ($1)`, api.HealthIdle, "stopped")
	step(`UPDATE catalogue.sources SET state = 'invalid', error = 'module.json:1:1: bad' WHERE module = $1`, api.HealthProblem, "invalid")
	step(`UPDATE mesh.builds SET outcome = '', ended_at = NULL WHERE module = $1`, api.HealthProgressing, "the build is running")
	step(`UPDATE mesh.releases SET status = status || '{"state": "rolling-back"}' WHERE module = $1`, api.HealthProgressing, "is rolling back")
}

func TestNextStepAfterRolledBackRelease(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 3, 3)
	const name = "app-0002"
	for step, want := range map[string]string{
		`{"kind": "replica", "module": "app-0002"}`:                               "mesh logs app-0002 --previous",
		`{"kind": "job", "module": "app-0002", "job": "app-0002/up", "run": "r"}`: "mesh job logs app-0002/up",
		`{"kind": "provider", "module": "db"}`:                                    "mesh history app-0002",
	} {
		execSQL(m, `UPDATE mesh.releases SET status = jsonb_set(status, '{steps,0}', $2::jsonb || '{"state": "failed"}') WHERE module = $1`, name, step)
		if got := reconciletest.Do(m, api.ModuleShow, api.ModuleRef{Module: name}).Next; got != want {
			t.Errorf("next after the failed step %s = %q, want %q", step, got, want)
		}
	}
}

func TestOverviewSearchesAndPages(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 8, 6)
	for _, test := range []struct {
		in    api.ModuleOverviewIn
		want  string
		total int
	}{
		{api.ModuleOverviewIn{Offset: 2, Limit: 3}, "app-0003 app-0004 app-0000", 7},
		{api.ModuleOverviewIn{Offset: 70}, "", 7},
		{api.ModuleOverviewIn{Search: "APP-0004.example  Author"}, "app-0004", 1},
		{api.ModuleOverviewIn{Search: "node-0007"}, "app-0005 ingress", 2},
		{api.ModuleOverviewIn{Search: "%"}, "", 0},
		{api.ModuleOverviewIn{Health: api.HealthBehind}, "app-0004", 1},
		{api.ModuleOverviewIn{Environment: "staging"}, "", 0},
	} {
		if out := reconciletest.Do(m, api.ModuleOverview, test.in); namesOf(out.Modules) != test.want || out.Total != test.total {
			t.Errorf("overview of %+v = %q of %d, want %q of %d", test.in, namesOf(out.Modules), out.Total, test.want, test.total)
		}
	}
	for text, in := range map[string]api.ModuleOverviewIn{
		"offset": {Page: api.Page{Offset: -1}}, "limit": {Page: api.Page{Limit: 1001}}, "health": {Health: "fine"}, "search": {Search: strings.Repeat("x", 201)},
	} {
		_, err := api.ModuleOverview.Do(t.Context(), m, in)
		wantError(t, err, api.CodeInvalidInput, text)
	}
	nodes := reconciletest.Do(m, api.NodeOverview, api.NodeOverviewIn{Search: "zone=us", Limit: 3})
	var got []string
	for _, node := range nodes.Nodes {
		got = append(got, node.Name+" "+node.Problem)
	}
	if want := []string{"node-0003 app-0003 is failing", "node-0005 app-0003 is failing", "node-0001 "}; !slices.Equal(got, want) || nodes.Total != 4 {
		t.Errorf("nodes = %q of %d, want %q of 4", got, nodes.Total, want)
	}
}

func TestModuleDetailAndResources(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 4, 6)
	provider, consumer := reconciletest.SeededModule(reconciletest.SeededLive), reconciletest.SeededModule(reconciletest.SeededScheduled)
	execSQL(m, `UPDATE mesh.assignments SET settings = '{"greeting": "hi"}' WHERE module = $1 AND node = 'node-0002'`, consumer)
	detail := reconciletest.Do(m, api.ModuleShow, api.ModuleRef{Module: consumer})
	if s := detail.Settings; len(s) != 1 || !maps.Equal(s[0].Values, map[string]string{"node-0002": "hi"}) || string(s[0].Default) != `"hello"` {
		t.Errorf("settings = %+v, want greeting with its default, set on node-0002", s)
	}
	if r := detail.Requires; len(r) != 2 || !slices.Equal(r[0].Providers, []string{provider}) || r[1].Provision != schema.IngressProvision {
		t.Errorf("requirements = %+v, want %s and the ingress", r, provider)
	}
	if len(detail.Resources) != 9 || len(detail.Versions) != 3 {
		t.Errorf("got %d resources and %d versions, want 9 and 3", len(detail.Resources), len(detail.Versions))
	}
	if got := reconciletest.Do(m, api.ModuleShow, api.ModuleRef{Module: provider}).Dependents; !slices.Equal(got, []string{consumer}) {
		t.Errorf("dependents = %v, want %s", got, consumer)
	}
	failing := reconciletest.Do(m, api.ResourceList, api.ResourceListIn{Module: "app-0003", Node: "node-0003"}).Resources
	if len(failing) != 1 || failing[0].Phase != "failing" || failing[0].Restarts != 4 || failing[0].Commit != reconciletest.Hex40("app-00032") {
		t.Errorf("resources = %+v, want one failing container with its restarts and commit", failing)
	}
	for text, in := range map[string]api.ResourceListIn{"there is no module x": {Module: "x"}, "node x not found": {Node: "x"}} {
		_, err := api.ResourceList.Do(t.Context(), m, in)
		wantError(t, err, api.CodeNotFound, text)
	}
	_, err := api.ModuleShow.Do(t.Context(), m, api.ModuleRef{Module: "x"})
	wantError(t, err, api.CodeNotFound, "there is no module x")
}

func TestHistoriesArePagedWithoutGaps(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 3, 4)
	name := reconciletest.SeededModule(reconciletest.SeededLive)
	// Each function returns the next two entries of the module's history, and whether there are more.
	var older string
	var before int64
	for kind, history := range map[string]struct {
		want int
		page func(offset int) ([]string, bool)
	}{
		"builds": {3, func(offset int) ([]string, bool) {
			out := reconciletest.Do(m, api.BuildList, api.BuildListIn{Module: name, Limit: 2, Offset: offset})
			return keys(out.Builds, func(b api.Build) any { return out.Commits[b.Commit].Subject }), out.More
		}},
		"releases": {3, func(offset int) ([]string, bool) {
			out := reconciletest.Do(m, api.ReleaseList, api.ReleaseListIn{Module: name, Limit: 2, Offset: offset})
			return keys(out.Releases, func(r api.Release) any { return r.ID }), out.More
		}},
		"events": {6, func(int) ([]string, bool) {
			out := reconciletest.Do(m, api.EventList, api.EventListIn{Module: name, Limit: 2, Before: older})
			older = out.Older
			return keys(out.Events, func(e api.Event) any { return e.ID }), older != ""
		}},
		"audit records": {3, func(int) ([]string, bool) {
			out := reconciletest.Do(m, api.AuditList, api.AuditListIn{Resource: "module/" + name, Limit: 2, Before: before})
			before = out.Records[len(out.Records)-1].Number
			return keys(out.Records, func(r api.AuditRecord) any { return r.Number }), out.More
		}},
	} {
		var all, page []string
		for more := true; more && len(all) <= history.want; all = append(all, page...) {
			page, more = history.page(len(all))
		}
		if distinct := slices.Compact(slices.Sorted(slices.Values(all))); len(all) != history.want || len(distinct) != history.want {
			t.Errorf("%s = %q, want %d different ones", kind, all, history.want)
		}
	}
}

func keys[T any](items []T, key func(T) any) (all []string) {
	for _, item := range items {
		all = append(all, fmt.Sprint(key(item)))
	}
	return all
}

func TestQueryCountDoesNotGrowWithTheMesh(t *testing.T) {
	t.Parallel()
	small, large := reconciletest.Seeded(t, 10, reconciletest.SeededStates), reconciletest.Seeded(t, 30, 3*reconciletest.SeededStates)
	for _, r := range reads {
		count := func(m *reconciletest.Mesh) int {
			r.send(t.Context(), t, m) // fills the manifest cache
			return reconciletest.CountQueries(t.Context(), func(ctx context.Context) { r.send(ctx, t, m) })
		}
		if few, many := count(small), count(large); few != many || few == 0 {
			t.Errorf("%s takes %d queries in a small mesh and %d in a large one, want equal numbers", r.name, few, many)
		}
	}
}
