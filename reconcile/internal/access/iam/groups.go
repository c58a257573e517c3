package iam

import (
	"context"
	"fmt"
	"strings"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const maxGroupName = 512

func groupMethods() []extension.Method {
	options := extension.Options{
		Validate: extension.Valid(validateGroupMapping),
		Resources: extension.OnAll(func(in api.GroupMapping) []extension.Resource {
			return []extension.Resource{{Type: "group", ID: in.Group}, {Type: "role", ID: in.String()}}
		}, "group", "role"),
	}
	return []extension.Method{
		extension.Handle(api.GroupList, extension.Options{}, listGroupMappings),
		extension.Handle(api.GroupGrant, options, grantRoleToGroup),
		extension.Handle(api.GroupRevoke, options, revokeRoleFromGroup),
	}
}

func validateGroupMapping(in api.GroupMapping) error {
	if in.Group == "" || len(in.Group) > maxGroupName || strings.ContainsFunc(in.Group, unicode.IsControl) {
		return invalidInput("group name must be 1 to %d bytes, without control characters", maxGroupName)
	}
	return nil
}

func listGroupMappings(ctx context.Context, c *extension.MethodContext, _ api.None) (out api.GroupListOut, err error) {
	rows, err := c.Tx.Query(ctx, `SELECT group_name, role, scope FROM mesh.group_grants ORDER BY 1, 2, 3`)
	if err == nil {
		out.Mappings, err = pgx.CollectRows(rows, pgx.RowToStructByPos[api.GroupMapping])
	}
	if err != nil {
		return out, fmt.Errorf("list group mappings: %w", err)
	}
	return out, nil
}

func grantRoleToGroup(ctx context.Context, c *extension.MethodContext, in api.GroupMapping) (api.None, error) {
	if err := lockGrants(ctx, c.Tx); err != nil {
		return api.None{}, err
	}
	if err := checkNewGrant(ctx, c, in.Grant); err != nil {
		return api.None{}, err
	}
	_, err := c.Tx.Exec(ctx, `INSERT INTO mesh.group_grants (group_name, role, scope, granted_by) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`,
		in.Group, in.Role, in.Scope, c.Caller.Name)
	if err != nil {
		return api.None{}, fmt.Errorf("grant role %s to group %s: %w", in.Grant, in.Group, err)
	}
	return api.None{}, updateGroupMembers(ctx, c.Tx, in.Group)
}

func revokeRoleFromGroup(ctx context.Context, c *extension.MethodContext, in api.GroupMapping) (api.None, error) {
	if err := lockGrants(ctx, c.Tx); err != nil {
		return api.None{}, err
	}
	if role, err := FindRole(ctx, c.Tx, in.Role); err == nil {
		if err := checkCanGrant(ctx, c, role); err != nil {
			return api.None{}, err
		}
	}
	deleted, err := c.Tx.Exec(ctx, `DELETE FROM mesh.group_grants WHERE (group_name, role, scope) = ($1, $2, $3)`, in.Group, in.Role, in.Scope)
	if err != nil {
		return api.None{}, fmt.Errorf("revoke role %s from group %s: %w", in.Grant, in.Group, err)
	}
	if deleted.RowsAffected() == 0 {
		return api.None{}, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("group %s was not granted role %s", in.Group, in.Grant), Remedy: "mesh oidc show",
		}
	}
	return api.None{}, updateGroupMembers(ctx, c.Tx, in.Group)
}

// updateGroupMembers applies a change of a group's mappings to its members, and removes those who are left
// without a role.
func updateGroupMembers(ctx context.Context, tx pgx.Tx, group string) error {
	members, err := queryNames(ctx, tx, `SELECT operator FROM mesh.group_members WHERE $1 = ANY (groups)`, group)
	if err != nil {
		return fmt.Errorf("list the members of group %s: %w", group, err)
	}
	if err := deriveGrants(ctx, tx, members); err != nil {
		return err
	}
	_, err = removeMembers(ctx, tx, `SELECT operator FROM mesh.group_members m WHERE NOT EXISTS (SELECT FROM mesh.grants WHERE operator = m.operator)`)
	return err
}

// checkRoleNotMapped returns a CONFLICT error if a group has the role.
func checkRoleNotMapped(ctx context.Context, tx pgx.Tx, role string) error {
	groups, err := queryNames(ctx, tx, `SELECT DISTINCT group_name FROM mesh.group_grants WHERE role = $1 ORDER BY 1`, role)
	if err != nil {
		return fmt.Errorf("list the groups that have role %s: %w", role, err)
	}
	if len(groups) > 0 {
		return &api.Error{
			Code: api.CodeConflict, Message: "the role " + role + " is granted to group " + strings.Join(groups, ", "),
			Remedy: "list the mappings with mesh oidc show, and remove them with mesh oidc revoke",
		}
	}
	return nil
}

func queryNames(ctx context.Context, q queryer, sql string, args ...any) ([]string, error) {
	rows, err := q.Query(ctx, sql, args...)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}
