package iam

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

var namePattern = regexp.MustCompile(`^[a-z][a-z0-9._@-]{0,62}$`)

func invalidInput(format string, args ...any) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf(format, args...)}
}

func invalidName(kind, name string) error {
	return invalidInput("%s name %q must start with a lower-case letter, and have up to 63 such letters, digits, dots, dashes, underscores and @", kind, name)
}

func validateNewOperator(in api.OperatorAddIn) error {
	switch {
	case !namePattern.MatchString(in.Name):
		return invalidName("operator", in.Name)
	case len(in.Grants) == 0:
		return &api.Error{Code: api.CodeInvalidInput, Message: "operator " + in.Name + " needs at least one role", Remedy: "list roles with mesh role ls"}
	}
	return checkTokenLifetime(in.Days)
}

func checkTokenLifetime(days int) error {
	if days < 0 || days > 3650 {
		return invalidInput("token lifetime must be 1 to 3650 days, or 0 for no expiry, got %d", days)
	}
	return nil
}

func readOperators(ctx context.Context, q queryer) ([]api.Operator, error) {
	rows, err := q.Query(ctx, `
SELECT o.name, o.actions, o.created, o.expires, coalesce(jsonb_agg(jsonb_build_object('role', g.role, 'scope', g.scope) ORDER BY g.role, g.scope)
  FILTER (WHERE g.role IS NOT NULL), '[]')
FROM mesh.operators o LEFT JOIN mesh.grants g ON g.operator = o.name GROUP BY o.name ORDER BY o.name`)
	if err != nil {
		return nil, fmt.Errorf("read operators: %w", err)
	}
	operators, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (o api.Operator, err error) {
		var expires *time.Time
		err = row.Scan(&o.Name, &o.Actions, &o.Created, &expires, &o.Grants)
		if expires != nil {
			o.Expires = *expires
		}
		return o, err
	})
	if err != nil {
		return nil, fmt.Errorf("read operators: %w", err)
	}
	return operators, nil
}

func (i *iam) addOperator(ctx context.Context, c *extension.MethodContext, in api.OperatorAddIn) (api.OperatorToken, error) {
	if err := lockGrants(ctx, c.Tx); err != nil {
		return api.OperatorToken{}, err
	}
	out := newOperatorToken(c, in.Name, in.Days)
	added, err := extension.AddOperator(ctx, c.Tx, in.Name, out.Token, tokenExpiry(out))
	if err != nil {
		return api.OperatorToken{}, err
	}
	if !added {
		return api.OperatorToken{}, &api.Error{
			Code: api.CodeConflict, Message: "operator " + in.Name + " already exists",
			Remedy: "use `mesh operator grant` to add a role, or `mesh operator token` to replace the token",
		}
	}
	for _, grant := range in.Grants {
		if err := i.grantRoleToOperator(ctx, c, in.Name, grant); err != nil {
			return out, err
		}
	}
	return out, nil
}

// lockGrants serialises changes to operators, grants and roles. Otherwise two transactions could each remove
// one of the last two administrators, or one could grant a role that the other removes.
func lockGrants(ctx context.Context, tx pgx.Tx) error {
	if _, err := tx.Exec(ctx, `LOCK TABLE mesh.grants IN SHARE ROW EXCLUSIVE MODE`); err != nil {
		return fmt.Errorf("lock the table of role grants: %w", err)
	}
	return nil
}

func newOperatorToken(c *extension.MethodContext, name string, days int) api.OperatorToken {
	out := api.OperatorToken{Name: name, Token: rand.Text() + rand.Text()}
	if days > 0 {
		out.Expires = c.Clock.Now().Add(time.Duration(days) * 24 * time.Hour).UTC().Truncate(time.Second)
	}
	return out
}

func tokenExpiry(token api.OperatorToken) *time.Time {
	if token.Expires.IsZero() {
		return nil
	}
	return &token.Expires
}

func operatorNotFound(name string) error {
	return &api.Error{Code: api.CodeNotFound, Message: "operator " + name + " not found", Remedy: "mesh operator ls"}
}

// lockOperator locks an operator until tx ends and returns its permissions.
func lockOperator(ctx context.Context, tx pgx.Tx, name string) ([]permission, error) {
	if err := lockGrants(ctx, tx); err != nil {
		return nil, err
	}
	direct := permission{}
	err := tx.QueryRow(ctx, `SELECT actions FROM mesh.operators WHERE name = $1 FOR UPDATE`, name).Scan(&direct.actions)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, operatorNotFound(name)
	}
	if err != nil {
		return nil, fmt.Errorf("read the permissions for operator %s: %w", name, err)
	}
	granted, err := loadPermissions(ctx, tx, name)
	return append(granted, direct), err
}

// CheckCanModifyOperator locks the named operator, and returns an error if it has a permission that the caller
// lacks.
func CheckCanModifyOperator(ctx context.Context, c *extension.MethodContext, name string) error {
	permissions, err := lockOperator(ctx, c.Tx, name)
	if err != nil || name == c.Caller.Name {
		return err
	}
	for _, p := range permissions {
		if err := checkCanGrant(ctx, c, api.Role{Actions: p.actions}); err != nil {
			return err
		}
	}
	return nil
}

// renewToken issues a new token and invalidates the old one.
func (i *iam) renewToken(ctx context.Context, c *extension.MethodContext, in api.OperatorTokenIn) (api.OperatorToken, error) {
	if err := CheckCanModifyOperator(ctx, c, in.Name); err != nil {
		return api.OperatorToken{}, err
	}
	if err := checkNotMember(ctx, c.Tx, in.Name); err != nil {
		return api.OperatorToken{}, err
	}
	out := newOperatorToken(c, in.Name, in.Days)
	if err := extension.SetOperatorToken(ctx, c.Tx, in.Name, out.Token, tokenExpiry(out)); err != nil {
		return out, err
	}
	if i.revoker != nil {
		if err := i.revoker.TokenReplaced(ctx, c, in.Name); err != nil {
			return out, err
		}
	}
	return out, requireRemainingAdmin(ctx, c.Tx)
}

func (i *iam) removeOperator(ctx context.Context, c *extension.MethodContext, in api.OperatorRef) (api.None, error) {
	if err := CheckCanModifyOperator(ctx, c, in.Name); err != nil {
		return api.None{}, err
	}
	if err := extension.RemoveOperator(ctx, c.Tx, in.Name); err != nil {
		return api.None{}, err
	}
	if i.revoker != nil {
		if err := i.revoker.OperatorRemoved(ctx, c, in.Name); err != nil {
			return api.None{}, err
		}
	}
	return api.None{}, requireRemainingAdmin(ctx, c.Tx)
}

func (i *iam) grantRole(ctx context.Context, c *extension.MethodContext, in api.OperatorGrantIn) (api.None, error) {
	if _, err := lockOperator(ctx, c.Tx, in.Name); err != nil {
		return api.None{}, err
	}
	if err := checkNotMember(ctx, c.Tx, in.Name); err != nil {
		return api.None{}, err
	}
	return api.None{}, i.grantRoleToOperator(ctx, c, in.Name, in.Grant)
}

// checkNewGrant returns an error unless the grant's role and scope are valid, and the caller may grant it.
func checkNewGrant(ctx context.Context, c *extension.MethodContext, grant api.Grant) error {
	role, err := FindRole(ctx, c.Tx, grant.Role)
	if err != nil {
		return err
	}
	if err := checkCanGrant(ctx, c, role); err != nil {
		return err
	}
	return CheckScope(c.Context, grant.Scope)
}

// CheckScope returns an error if a grant cannot be limited to scope.
func CheckScope(c *extension.Context, scope string) error {
	if invalid := validateGrantScope(c.Registry.ResourceTypes(), scope); invalid != nil {
		invalid.Reason, invalid.Subject = api.ReasonInvalidField, "scope"
		return invalid
	}
	return nil
}

func (i *iam) grantRoleToOperator(ctx context.Context, c *extension.MethodContext, operator string, grant api.Grant) error {
	if err := checkNewGrant(ctx, c, grant); err != nil {
		return err
	}
	_, err := c.Tx.Exec(ctx, `INSERT INTO mesh.grants (operator, role, scope, granted_by) VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`,
		operator, grant.Role, grant.Scope, c.Caller.Name)
	if err != nil {
		return fmt.Errorf("grant role %s to operator %s: %w", grant, operator, err)
	}
	return nil
}

func validateGrantScope(types []string, scope string) *api.Error {
	if scope == "" {
		return nil
	}
	kind, id, _ := strings.Cut(scope, "/")
	if !slices.Contains(types, kind) || id == "" {
		return &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("invalid scope %q", scope),
			Remedy: "use TYPE/NAME, where TYPE is one of " + strings.Join(types, ", ") + "; for example module/shop or label/zone=eu",
		}
	}
	if kind == "label" && !strings.Contains(strings.Trim(id, "="), "=") {
		return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("the scope %q has no value", scope), Remedy: "use label/NAME=VALUE"}
	}
	isList := slices.ContainsFunc(types, func(next string) bool { return strings.Contains(id, ","+next+"/") })
	if pattern := scopeNames[kind]; isList || strings.Contains(id, "*") || (pattern != nil && !pattern.MatchString(id)) {
		return &api.Error{
			Code: api.CodeInvalidInput, Message: fmt.Sprintf("invalid scope %q: it can match no %s", scope, kind),
			Remedy: "write each scope as TYPE/NAME with an exact name, as in --on module/shop,module/blog",
		}
	}
	return nil
}

var resourceName = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)

// scopeNames holds the possible names for the types of scope that restrict them.
var scopeNames = map[string]*regexp.Regexp{
	"module": resourceName, "node": resourceName, "pool": resourceName,
	"tenant": regexp.MustCompile(`^[^,\s]+$`), "environment": regexp.MustCompile(`^[^,\s@]+(@\S+)?$`),
}

func (i *iam) revokeRole(ctx context.Context, c *extension.MethodContext, in api.OperatorGrantIn) (api.None, error) {
	if _, err := lockOperator(ctx, c.Tx, in.Name); err != nil {
		return api.None{}, err
	}
	if err := checkNotMember(ctx, c.Tx, in.Name); err != nil {
		return api.None{}, err
	}
	if role, err := FindRole(ctx, c.Tx, in.Role); err == nil {
		if err := checkCanGrant(ctx, c, role); err != nil {
			return api.None{}, err
		}
	}
	deleted, err := c.Tx.Exec(ctx, `DELETE FROM mesh.grants WHERE operator = $1 AND role = $2 AND scope = $3`, in.Name, in.Role, in.Scope)
	if err != nil {
		return api.None{}, fmt.Errorf("revoke role %s from operator %s: %w", in.Grant, in.Name, err)
	}
	if deleted.RowsAffected() == 0 {
		return api.None{}, &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("operator %s was not granted role %s", in.Name, in.Grant), Remedy: "mesh operator ls",
		}
	}
	return api.None{}, requireRemainingAdmin(ctx, c.Tx)
}

// requireRemainingAdmin returns an error unless an administrator with a non-expiring token remains.
func requireRemainingAdmin(ctx context.Context, tx pgx.Tx) error {
	var exists bool
	err := tx.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM mesh.operators o WHERE o.expires IS NULL AND ('mesh:*:*' = ANY (o.actions)
  OR EXISTS (SELECT FROM mesh.grants g LEFT JOIN mesh.roles r ON r.name = g.role
    WHERE g.operator = o.name AND g.scope = '' AND (g.role = 'admin' OR 'mesh:*:*' = ANY (r.actions)))))`).Scan(&exists)
	if err != nil {
		return fmt.Errorf("check that the mesh would still have an administrator: %w", err)
	}
	if !exists {
		return &api.Error{
			Code: api.CodeConflict, Message: "at least one administrator with a non-expiring token must remain",
			Remedy: "add another administrator first: mesh operator add NAME --role admin",
		}
	}
	return nil
}
