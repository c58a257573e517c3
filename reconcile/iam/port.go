package iam

import (
	"context"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// port implements the interface IAM of reconcile/internal/ports. This package imports only what a plugin can, so it does not name it.
type port struct{}

func (p port) part() extension.Part { return extension.Driver("mesh/iam", "1", p) }

// Roles returns the custom roles.
func (port) Roles(ctx context.Context, q extension.Queryer) (roles []schema.MeshRole, _ error) {
	return store.Value[[]schema.MeshRole](ctx, q, "list the roles", `SELECT jsonb_agg(e) FROM (SELECT name, summary, actions FROM mesh.roles) e`)
}

// GroupRoles returns the roles of the identity provider's groups.
func (port) GroupRoles(ctx context.Context, q extension.Queryer) (groups []schema.MeshGroup, _ error) {
	return store.Value[[]schema.MeshGroup](ctx, q, "list the roles of groups", `
SELECT jsonb_agg(e) FROM (SELECT group_name AS "group", role, scope AS "on" FROM mesh.group_grants) e`)
}

// Operators omits the installer's operator, which has permissions without a role, and the members of groups.
func (port) Operators(ctx context.Context, q extension.Queryer) (operators []schema.MeshOperator, _ error) {
	return store.Value[[]schema.MeshOperator](ctx, q, "list the operators", `
SELECT jsonb_agg(e) FROM (
  SELECT name, ARRAY(SELECT jsonb_build_object('role', role, 'on', scope) FROM mesh.grants WHERE operator = name ORDER BY role, scope) AS roles
  FROM mesh.operators WHERE actions = '{}' AND name NOT IN (SELECT operator FROM mesh.group_members)) e`)
}

// GroupsOf returns the operator's groups at the identity provider.
func (port) GroupsOf(ctx context.Context, q extension.Queryer, operator string) (groups []string, _ error) {
	return store.Value[[]string](ctx, q, "read the operator's groups", `SELECT (SELECT groups FROM mesh.group_members WHERE operator = $1)`, operator)
}

// OperatorGrantsBy returns the sorted roles that the operator has granted to others, except members of groups.
func (port) OperatorGrantsBy(ctx context.Context, q extension.Queryer, operator string) (grants []api.OperatorGrantIn, _ error) {
	return store.Value[[]api.OperatorGrantIn](ctx, q, "list the roles that the operator has granted", `
SELECT jsonb_agg(jsonb_build_object('name', operator, 'role', role, 'scope', scope) ORDER BY operator, role, scope) FROM mesh.grants
WHERE granted_by = $1 AND operator <> $1 AND operator NOT IN (SELECT operator FROM mesh.group_members)`, operator)
}

// GroupGrantsBy returns the sorted roles that the operator has granted to groups.
func (port) GroupGrantsBy(ctx context.Context, q extension.Queryer, operator string) (grants []api.GroupMapping, _ error) {
	return store.Value[[]api.GroupMapping](ctx, q, "list the roles that the operator has granted to groups", `
SELECT jsonb_agg(jsonb_build_object('group', group_name, 'role', role, 'scope', scope) ORDER BY group_name, role, scope) FROM mesh.group_grants
WHERE granted_by = $1`, operator)
}
