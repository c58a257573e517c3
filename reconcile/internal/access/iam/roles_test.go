package iam_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestStoredRoleOutranksANewBuiltInRole(t *testing.T) {
	t.Parallel()
	m := reconciletest.Seeded(t, 1, 1)
	const name = api.RoleMetricsScraper
	if _, err := m.Pool.Exec(t.Context(), `INSERT INTO mesh.roles (name, summary, actions) VALUES ($1, '', '{mesh:modules:read}')`, name); err != nil {
		t.Fatal(err)
	}
	reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: "root", Grants: []api.Grant{{Role: "admin"}}}) // changing a role requires one
	reconciletest.Do(m, api.OperatorAdd, api.OperatorAddIn{Name: "scraper", Grants: []api.Grant{{Role: name}}})
	wantActions := func(want ...string) {
		t.Helper()
		if access, err := api.SystemAccess.Do(t.Context(), m.As("scraper"), api.AccessIn{}); err != nil || !slices.Equal(access.Actions, want) {
			t.Errorf("actions = %v, %v; want %v", access.Actions, err, want)
		}
	}
	wantActions("mesh:modules:read")
	reconciletest.Do(m, api.RolePut, api.Role{Name: name, Actions: []string{"mesh:nodes:read"}})
	wantActions("mesh:nodes:read")

	grant := api.OperatorGrantIn{Name: "scraper", Role: name}
	reconciletest.Do(m, api.OperatorRevoke, grant)
	reconciletest.Do(m, api.RoleRemove, api.RoleRef{Name: name})
	reconciletest.Do(m, api.OperatorGrant, grant)
	wantActions(api.MonitoringCA.Action)
}
