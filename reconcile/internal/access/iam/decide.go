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
	scopes, err := i.Scopes(ctx, caller, action)
	if err != nil {
		return err
	}
	scope := scopes[action]
	if scope.Denied() {
		return extension.Forbidden(caller, action, resources...)
	}
	if scope.Limited && len(resources) == 0 {
		return &api.Error{
			Code: api.CodeForbidden,
			Message: fmt.Sprintf("%s lacks permission %s on the whole mesh: its role is limited to %s",
				caller.Name, action, strings.Join(slices.Compact(slices.Sorted(slices.Values(scope.Granted))), ", ")),
			Remedy: "ask an administrator to run the command, or for a role without --on",
		}
	}
	for _, resource := range resources {
		if !scope.Covers(resource.Type, resource.ID) {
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
		if known, ok := findBuiltInRole(role); ok && len(r.actions) == 0 { // a stored role takes precedence
			r.actions = known.Actions
		}
		return r, err
	})
	if err != nil {
		return nil, fmt.Errorf("list the roles granted to operator %s: %w", operator, err)
	}
	return all, nil
}
