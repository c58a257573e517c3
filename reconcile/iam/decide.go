package iam

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// queryer is a connection pool or a transaction.
type queryer interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// permission holds the action patterns of a granted role and the scope in which they apply. An empty scope
// covers the whole mesh.
type permission struct {
	actions []string
	scope   string
}

func (r permission) allowsAction(action string) bool {
	return extension.Caller{Actions: r.actions}.Allows(action)
}

// Decide returns a FORBIDDEN error unless the caller may perform action on every given resource. If no
// resources are given, the caller needs the permission for the whole mesh.
func (i *iam) Decide(ctx context.Context, caller extension.Caller, action string, resources ...extension.Resource) error {
	if caller.Allows(action) {
		return nil
	}
	granted, err := loadPermissions(ctx, i.host.Store, caller.Name)
	if err != nil {
		return err
	}
	granted = slices.DeleteFunc(granted, func(r permission) bool { return !r.allowsAction(action) })
	if slices.ContainsFunc(granted, func(r permission) bool { return r.scope == "" }) {
		return nil
	}
	if len(granted) == 0 || len(resources) == 0 {
		return extension.Forbidden(caller, action, resources...)
	}
	known, err := loadTenantsAndLabels(ctx, i.host.Store, resources)
	if err != nil {
		return err
	}
	for _, resource := range resources {
		if !slices.ContainsFunc(granted, func(r permission) bool { return scopeCovers(r.scope, resource, known[resource]) }) {
			return extension.Forbidden(caller, action, resource)
		}
	}
	return nil
}

// Who returns the names of the operators that may perform action anywhere in the mesh and whose tokens have
// not expired.
func (i *iam) Who(ctx context.Context, tx pgx.Tx, action string) ([]string, error) {
	operators, err := readOperators(ctx, tx)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, o := range operators {
		granted, err := loadPermissions(ctx, tx, o.Name)
		if err != nil {
			return nil, err
		}
		granted = append(granted, permission{actions: o.Actions})
		expired := !o.Expires.IsZero() && !o.Expires.After(i.host.Clock.Now())
		if !expired && slices.ContainsFunc(granted, func(r permission) bool { return r.scope == "" && r.allowsAction(action) }) {
			names = append(names, o.Name)
		}
	}
	return names, nil
}

// loadPermissions returns the permissions that an operator has through its granted roles.
func loadPermissions(ctx context.Context, q queryer, operator string) ([]permission, error) {
	rows, err := q.Query(ctx, `
SELECT g.role, g.scope, coalesce(r.actions, '{}') FROM mesh.grants g LEFT JOIN mesh.roles r ON r.name = g.role WHERE g.operator = $1`, operator)
	if err != nil {
		return nil, fmt.Errorf("list the roles granted to operator %s: %w", operator, err)
	}
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (r permission, err error) {
		var role string
		err = row.Scan(&role, &r.scope, &r.actions)
		if known, ok := findBuiltInRole(role); ok {
			r.actions = known.Actions
		}
		return r, err
	})
	if err != nil {
		return nil, fmt.Errorf("list the roles granted to operator %s: %w", operator, err)
	}
	return all, nil
}

// loadTenantsAndLabels returns the tenant and labels of each object in a permission check, such as a node or
// module.
//
// An object is omitted if it is marked [extension.Projected.Pending], or if its tenant is suspended or
// deleted. Roles limited to a tenant or label then cannot match the object, and so grant no access.
func loadTenantsAndLabels(ctx context.Context, q queryer, resources []extension.Resource) (map[extension.Resource]extension.Projected, error) {
	types, ids := make([]string, len(resources)), make([]string, len(resources))
	for i, r := range resources {
		types[i], ids[i] = r.Type, r.ID
	}
	rows, err := q.Query(ctx, `
SELECT r.type, r.id, r.tenant, r.labels FROM (
  SELECT r.type, r.id, CASE r.type WHEN 'tenant' THEN r.id ELSE coalesce(p.tenant, '') END AS tenant, coalesce(p.labels, '{}') AS labels
  FROM unnest($1::text[], $2::text[]) AS r (type, id)
  LEFT JOIN mesh.authz_projection p ON p.type = r.type AND p.id = r.id
  WHERE NOT coalesce(p.pending, false)) AS r
WHERE NOT EXISTS (SELECT FROM mesh.authz_projection t WHERE t.type = 'tenant' AND t.id = r.tenant AND t.pending)`, types, ids)
	if err != nil {
		return nil, fmt.Errorf("read resource tenants and labels for a permission check: %w", err)
	}
	known := map[extension.Resource]extension.Projected{}
	_, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (struct{}, error) {
		var p extension.Projected
		err := row.Scan(&p.Type, &p.ID, &p.Tenant, &p.Labels)
		known[p.Resource] = p
		return struct{}{}, err
	})
	if err != nil {
		return nil, fmt.Errorf("check permissions: read the tenant and labels of each object being accessed: %w", err)
	}
	return known, nil
}

// scopeCovers reports whether a role grant's scope, such as "tenant/a" or "node/n1", includes resource. row
// holds the resource's tenant and labels.
func scopeCovers(scope string, resource extension.Resource, row extension.Projected) bool {
	kind, value, _ := strings.Cut(scope, "/")
	switch kind {
	case "tenant":
		return row.Tenant == value
	case "label":
		key, want, _ := strings.Cut(value, "=")
		return want != "" && row.Labels[key] == want
	}
	return scope == resource.String()
}
