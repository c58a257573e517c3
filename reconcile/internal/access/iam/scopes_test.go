package iam_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

const otherRepository = "https://forge.example/other.git"

// addEnvironmentModule records a module as the catalogue does when it finds one in an environment or preview.
func addEnvironmentModule(m *reconciletest.Mesh, url, environment, module string, preview bool) {
	m.T.Helper()
	_, err := m.Pool.Exec(m.T.Context(), `
WITH parent AS (
  INSERT INTO catalogue.repositories (url) VALUES ($1) ON CONFLICT (url) DO UPDATE SET url = $1 RETURNING id),
environment AS (
  INSERT INTO catalogue.repositories (url, parent_id, environment, rule_id) SELECT $2 || ' of ' || $1, id, $2, CASE WHEN $4 THEN id END FROM parent
  ON CONFLICT (url) DO UPDATE SET url = excluded.url RETURNING id)
INSERT INTO catalogue.sources (module, holder, repository_id, path, commit, tree, blob, document, state, seen_at)
SELECT $3, true, id, $3, '', '', '', '{}', 'ok', now() FROM environment`, url, environment, module, preview)
	if err != nil {
		m.T.Fatal(err)
	}
}

func TestEnvironmentScopeCoversItsModules(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	tests := []struct{ scope, want string }{
		{"environment/staging", "blog-staging shop-staging"},
		{"environment/staging@" + otherRepository, "blog-staging"},
		{"environment/previews", "shop-fix wiki-staging"},
		{"environment/fix", ""},
		{"environment/production", ""},
	}
	for i, test := range tests {
		reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: "user" + strconv.Itoa(i), Grants: []api.Grant{{Role: "deployer", Scope: test.scope}}})
	}
	// The modules are added after the grants.
	m.Source("fake-staging", "1")
	addEnvironmentModule(m, reconciletest.Repository, "staging", "shop-staging", false)
	addEnvironmentModule(m, otherRepository, "staging", "blog-staging", false)
	addEnvironmentModule(m, reconciletest.Repository, "fix", "shop-fix", true)
	addEnvironmentModule(m, "https://forge.example/wiki.git", "staging", "wiki-staging", true) // a branch named staging

	for i, test := range tests {
		list, err := api.ModuleList.Do(t.Context(), m.As("user"+strconv.Itoa(i)), api.None{})
		var names []string
		for _, module := range list.Modules {
			names = append(names, module.Module)
		}
		if got := strings.Join(names, " "); err != nil || got != test.want {
			t.Errorf("modules of %s = %q, %v; want %q", test.scope, got, err, test.want)
		}
	}
	for module, want := range map[string]bool{"shop-staging": true, "fake-staging": false, "": false} {
		access, err := api.SystemAccess.Do(t.Context(), m.As("user0"), api.AccessIn{Module: module})
		action := api.ReleaseStart.Action
		if err != nil || access.Allows(action) != want || slices.Contains(access.Limited, action) == want || access.Allows(api.ResourceExec.Action) {
			t.Errorf("access to %q = %+v, %v; want %s allowed = %t, and no exec", module, access, err, action, want)
		}
	}
}
