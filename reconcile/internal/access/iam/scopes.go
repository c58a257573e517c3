package iam

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Scopes implements [extension.ScopedIAM].
func (i *iam) Scopes(ctx context.Context, caller extension.Caller, actions ...string) (map[string]extension.Scope, error) {
	scopes := map[string]extension.Scope{}
	actions = slices.DeleteFunc(slices.Clone(actions), func(action string) bool {
		scopes[action] = extension.Scope{}
		return caller.Allows(action)
	})
	if len(actions) == 0 {
		return scopes, nil
	}
	permissions, err := loadPermissions(ctx, i.store, caller.Name)
	if err != nil {
		return nil, err
	}
	covered := map[string][]extension.Resource{} // by granted scope
	for _, action := range actions {
		granted := scopesAllowing(permissions, action)
		if slices.Contains(granted, "") {
			continue
		}
		scope := extension.Scope{Limited: true, Granted: granted, Resources: map[extension.Resource]bool{}}
		for _, name := range granted {
			if _, known := covered[name]; !known {
				if covered[name], err = i.listCovered(ctx, name); err != nil {
					return nil, err
				}
			}
			for _, resource := range covered[name] {
				scope.Resources[resource] = true
			}
		}
		scopes[action] = scope
	}
	return scopes, nil
}

func scopesAllowing(permissions []permission, action string) (scopes []string) {
	for _, p := range permissions {
		if p.allowsAction(action) {
			scopes = append(scopes, p.scope)
		}
	}
	return scopes
}

// listCovered returns the resources that a grant's scope includes now.
func (i *iam) listCovered(ctx context.Context, scope string) ([]extension.Resource, error) {
	kind, value, _ := strings.Cut(scope, "/")
	switch kind {
	case "environment":
		modules, err := i.listEnvironmentModules(ctx, value)
		return append(modules, extension.Resource{Type: kind, ID: value}), err // a plugin may use this type too
	case "tenant", "label":
		return listTenantOrLabel(ctx, i.store, kind, value)
	}
	return []extension.Resource{{Type: kind, ID: value}}, nil
}

// listEnvironmentModules returns the modules of the environments that match NAME or NAME@URL. A preview is named
// after its branch, which anyone with write access can choose, so only the name [api.Previews] matches it.
func (i *iam) listEnvironmentModules(ctx context.Context, selector string) (modules []extension.Resource, err error) {
	if i.host.Environments == nil {
		return nil, nil
	}
	all, err := i.host.Environments.ListEnvironments(ctx, i.store)
	if err != nil {
		return nil, err
	}
	name, url, oneRepository := strings.Cut(selector, "@")
	for _, environment := range all {
		if environment.Preview {
			environment.Name = api.Previews
		}
		if environment.Name != name || (oneRepository && environment.URL != url) {
			continue
		}
		for _, module := range environment.Modules {
			modules = append(modules, extension.Resource{Type: "module", ID: module})
		}
	}
	return modules, nil
}

// listTenantOrLabel returns a tenant and its resources, or the resources that have a label. It omits those that are
// [extension.Projected.Pending], or whose tenant is suspended or deleted.
func listTenantOrLabel(ctx context.Context, q queryer, kind, value string) ([]extension.Resource, error) {
	key, want, _ := strings.Cut(value, "=")
	rows, err := q.Query(ctx, `
SELECT r.type, r.id FROM (
  SELECT type, id, CASE type WHEN 'tenant' THEN id ELSE tenant END AS tenant, labels FROM mesh.authz_projection WHERE NOT pending
  UNION SELECT 'tenant', $2, $2, '{}' WHERE $1 = 'tenant') AS r
WHERE CASE $1 WHEN 'tenant' THEN r.tenant = $2 ELSE $4 <> '' AND r.labels->>$3::text = $4 END
  AND NOT EXISTS (SELECT FROM mesh.authz_projection t WHERE t.type = 'tenant' AND t.id = r.tenant AND t.pending)`, kind, value, key, want)
	if err != nil {
		return nil, fmt.Errorf("list the resources of %s/%s: %w", kind, value, err)
	}
	return pgx.CollectRows(rows, pgx.RowToStructByPos[extension.Resource])
}

// Grants implements [extension.ScopedIAM].
func (i *iam) Grants(ctx context.Context, operator string) ([]api.Grant, error) {
	rows, err := i.store.Query(ctx, `SELECT role, scope FROM mesh.grants WHERE operator = $1 ORDER BY role, scope`, operator)
	if err != nil {
		return nil, fmt.Errorf("list the roles granted to operator %s: %w", operator, err)
	}
	return pgx.CollectRows(rows, pgx.RowToStructByPos[api.Grant])
}
