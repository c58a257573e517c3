package iam

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// Roles returns the custom roles.
func Roles(ctx context.Context, q extension.Queryer) (roles []schema.MeshRole, _ error) {
	err := q.QueryRow(ctx, `SELECT jsonb_agg(e) FROM (SELECT name, summary, actions FROM mesh.roles) e`).Scan(&roles)
	if err != nil {
		return nil, fmt.Errorf("list the roles: %w", err)
	}
	return roles, nil
}

// GroupRoles returns the roles of the identity provider's groups.
func GroupRoles(ctx context.Context, q extension.Queryer) (groups []schema.MeshGroup, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(e) FROM (SELECT group_name AS "group", role, scope AS "on" FROM mesh.group_grants) e`).Scan(&groups)
	if err != nil {
		return nil, fmt.Errorf("list the roles of groups: %w", err)
	}
	return groups, nil
}

// Operators omits the installer's operator, which has permissions without a role, and the members of groups.
func Operators(ctx context.Context, q extension.Queryer) (operators []schema.MeshOperator, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(e) FROM (
  SELECT name, ARRAY(SELECT jsonb_build_object('role', role, 'on', scope) FROM mesh.grants WHERE operator = name ORDER BY role, scope) AS roles
  FROM mesh.operators WHERE actions = '{}' AND name NOT IN (SELECT operator FROM mesh.group_members)) e`).Scan(&operators)
	if err != nil {
		return nil, fmt.Errorf("list the operators: %w", err)
	}
	return operators, nil
}

// GroupsOf returns the operator's groups at the identity provider.
func GroupsOf(ctx context.Context, q extension.Queryer, operator string) (groups []string, _ error) {
	err := q.QueryRow(ctx, `SELECT (SELECT groups FROM mesh.group_members WHERE operator = $1)`, operator).Scan(&groups)
	if err != nil {
		return nil, fmt.Errorf("read the operator's groups: %w", err)
	}
	return groups, nil
}

// OperatorGrantsBy returns the sorted roles that the operator has granted to others, except members of groups.
func OperatorGrantsBy(ctx context.Context, q extension.Queryer, operator string) (grants []api.OperatorGrantIn, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(jsonb_build_object('name', operator, 'role', role, 'scope', scope) ORDER BY operator, role, scope) FROM mesh.grants
WHERE granted_by = $1 AND operator <> $1 AND operator NOT IN (SELECT operator FROM mesh.group_members)`, operator).Scan(&grants)
	if err != nil {
		return nil, fmt.Errorf("list the roles that the operator has granted: %w", err)
	}
	return grants, nil
}

// GroupGrantsBy returns the sorted roles that the operator has granted to groups.
func GroupGrantsBy(ctx context.Context, q extension.Queryer, operator string) (grants []api.GroupMapping, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(jsonb_build_object('group', group_name, 'role', role, 'scope', scope) ORDER BY group_name, role, scope) FROM mesh.group_grants
WHERE granted_by = $1`, operator).Scan(&grants)
	if err != nil {
		return nil, fmt.Errorf("list the roles that the operator has granted to groups: %w", err)
	}
	return grants, nil
}
