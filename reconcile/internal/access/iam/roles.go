package iam

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// builtInRoles cannot be changed. A custom role that was stored before its name became built in takes precedence.
var builtInRoles = []api.Role{
	{Name: "admin", Summary: "full access", Actions: []string{"mesh:*:*"}, BuiltIn: true},
	{Name: "viewer", Summary: "read-only access to everything except secrets", Actions: []string{"mesh:*:read"}, BuiltIn: true},
	{Name: "builder", Summary: "build modules", BuiltIn: true, Actions: []string{
		"mesh:system:read", "mesh:repositories:read", "mesh:repositories:refresh", "mesh:modules:read", "mesh:builds:*", "mesh:builders:read",
	}},
	{Name: "deployer", Summary: "build, assign, push and restart modules", BuiltIn: true, Actions: []string{
		"mesh:*:read", "mesh:repositories:refresh", "mesh:builds:*", "mesh:assignments:write", "mesh:delivery:push", "mesh:rollouts:write",
		"mesh:nodes:cordon", "mesh:resources:logs", "mesh:resources:restart", "mesh:commands:cancel", "mesh:jobs:*", "mesh:volumes:write",
	}},
	{Name: "maintainer", Summary: "upload, deploy and configure modules; limit it with --on module/NAME", BuiltIn: true, Actions: []string{
		"mesh:*:read", "mesh:repositories:refresh", "mesh:snapshots:write", "mesh:builds:*", "mesh:reservations:write", "mesh:delivery:push",
		"mesh:config:write", "mesh:secrets:give", "mesh:domains:write", "mesh:routes:protect",
		"mesh:resources:logs", "mesh:resources:restart", "mesh:commands:cancel", "mesh:jobs:*", "mesh:volumes:write", "mesh:backups:run",
	}},
	{Name: api.RoleMetricsScraper, Summary: "read Prometheus metrics and targets", Actions: []string{api.MonitoringCA.Action}, BuiltIn: true},
}

func findBuiltInRole(name string) (api.Role, bool) {
	i := slices.IndexFunc(builtInRoles, func(r api.Role) bool { return r.Name == name })
	if i < 0 {
		return api.Role{}, false
	}
	return builtInRoles[i], true
}

func readRoles(ctx context.Context, q queryer) ([]api.Role, error) {
	rows, err := q.Query(ctx, `SELECT name, summary, actions FROM mesh.roles ORDER BY name`)
	if err != nil {
		return nil, fmt.Errorf("read roles: %w", err)
	}
	custom, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (r api.Role, err error) {
		err = row.Scan(&r.Name, &r.Summary, &r.Actions)
		return r, err
	})
	if err != nil {
		return nil, fmt.Errorf("read roles: %w", err)
	}
	builtIn := slices.DeleteFunc(slices.Clone(builtInRoles), func(role api.Role) bool {
		return slices.ContainsFunc(custom, func(stored api.Role) bool { return stored.Name == role.Name })
	})
	return append(builtIn, custom...), nil
}

// FindRole returns the built-in or custom role with the given name.
func FindRole(ctx context.Context, q extension.Queryer, name string) (api.Role, error) {
	roles, err := readRoles(ctx, q)
	if err != nil {
		return api.Role{}, err
	}
	i := slices.IndexFunc(roles, func(r api.Role) bool { return r.Name == name })
	if i < 0 {
		return api.Role{}, &api.Error{Code: api.CodeNotFound, Message: "role " + name + " not found", Remedy: "mesh role ls"}
	}
	return roles[i], nil
}

func (i *iam) putRole(ctx context.Context, c *extension.MethodContext, in api.Role) (api.Role, error) {
	if !namePattern.MatchString(in.Name) {
		return in, invalidName("role", in.Name)
	}
	if err := lockGrants(ctx, c.Tx); err != nil {
		return in, err
	}
	roles, err := readRoles(ctx, c.Tx)
	if err != nil {
		return in, err
	}
	existing := slices.IndexFunc(roles, func(r api.Role) bool { return r.Name == in.Name })
	if existing >= 0 && roles[existing].BuiltIn {
		return in, &api.Error{Code: api.CodeConflict, Message: "the role " + in.Name + " is built in", Remedy: "choose a different name"}
	}
	if len(in.Actions) == 0 {
		return in, invalidInput("role %s has no actions", in.Name)
	}
	for _, pattern := range in.Actions {
		if !slices.ContainsFunc(c.Registry.Actions(), extension.Caller{Actions: []string{pattern}}.Allows) {
			return in, &api.Error{
				Code: api.CodeInvalidInput, Message: fmt.Sprintf("role %s: pattern %s matches no action", in.Name, pattern),
				Reason: api.ReasonInvalidField, Subject: "actions",
				Remedy: "list actions with `mesh role ls --actions`",
			}
		}
	}
	if err := checkCanGrant(ctx, c, in); err != nil {
		return in, err
	}
	// Replacing a role can revoke its current permissions. Revoking a permission requires the right to grant
	// it, so the caller must also be allowed to grant the existing role.
	if existing >= 0 {
		if err := checkCanGrant(ctx, c, roles[existing]); err != nil {
			return in, err
		}
	}
	_, err = c.Tx.Exec(ctx, `
INSERT INTO mesh.roles (name, summary, actions) VALUES ($1, $2, $3)
ON CONFLICT (name) DO UPDATE SET summary = excluded.summary, actions = excluded.actions`, in.Name, in.Summary, in.Actions)
	if err != nil {
		return in, fmt.Errorf("store role %s: %w", in.Name, err)
	}
	in.BuiltIn = false
	return in, requireRemainingAdmin(ctx, c.Tx)
}

func (i *iam) removeRole(ctx context.Context, c *extension.MethodContext, in api.RoleRef) (api.None, error) {
	if err := lockGrants(ctx, c.Tx); err != nil {
		return api.None{}, err
	}
	if err := checkRoleNotMapped(ctx, c.Tx, in.Name); err != nil {
		return api.None{}, err
	}
	holders, err := queryNames(ctx, c.Tx, `SELECT operator FROM mesh.grants WHERE role = $1 ORDER BY 1`, in.Name)
	if err != nil {
		return api.None{}, fmt.Errorf("list the operators that have role %s: %w", in.Name, err)
	}
	if len(holders) > 0 {
		return api.None{}, &api.Error{
			Code: api.CodeConflict, Message: "the role " + in.Name + " is granted to " + strings.Join(holders, ", "),
			Remedy: "mesh operator revoke " + holders[0] + " " + in.Name,
		}
	}
	deleted, err := c.Tx.Exec(ctx, `DELETE FROM mesh.roles WHERE name = $1`, in.Name)
	if err != nil {
		return api.None{}, fmt.Errorf("remove role %s: %w", in.Name, err)
	}
	if deleted.RowsAffected() == 0 {
		return api.None{}, &api.Error{Code: api.CodeNotFound, Message: "custom role " + in.Name + " not found", Remedy: "mesh role ls"}
	}
	return api.None{}, nil
}

// checkCanGrant returns an error unless the caller itself may perform every action of role on all resources.
func checkCanGrant(ctx context.Context, c *extension.MethodContext, role api.Role) error {
	permissions, err := loadPermissions(ctx, c.Tx, c.Caller.Name)
	if err != nil {
		return err
	}
	permissions = append(permissions, permission{actions: c.Caller.Actions})
	for _, pattern := range role.Actions {
		if !slices.ContainsFunc(permissions, func(r permission) bool { return r.scope == "" && r.allowsAction(pattern) }) {
			return &api.Error{
				Code: api.CodeForbidden, Message: fmt.Sprintf("%s lacks permission %s and so cannot grant or revoke it", c.Caller.Name, pattern),
				Remedy: "ask an operator who has this permission",
			}
		}
	}
	return nil
}

// RequireAdministrator returns a FORBIDDEN error unless the caller has every permission on all resources. It
// guards settings with which the caller could act as another operator.
func RequireAdministrator(ctx context.Context, c *extension.MethodContext) error {
	admin, _ := findBuiltInRole("admin")
	err := checkCanGrant(ctx, c, admin)
	if problem := (*api.Error)(nil); errors.As(err, &problem) {
		return &api.Error{Code: api.CodeForbidden, Message: c.Caller.Name + " is not an administrator", Remedy: "ask an operator who has the role admin"}
	}
	return err
}

// RolesFor returns the names of the built-in roles that allow action.
func RolesFor(action string) []string {
	var names []string
	for _, role := range builtInRoles {
		if (permission{actions: role.Actions}).allowsAction(action) {
			names = append(names, role.Name)
		}
	}
	return names
}
