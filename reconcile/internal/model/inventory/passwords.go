package inventory

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/routeconditions"
)

// passwordsSQL selects a list of [api.RoutePassword], the most specific first.
const passwordsSQL = `
SELECT jsonb_agg(jsonb_build_object('id', id, 'previews', previews, 'target', target, 'host', host, 'path', path, 'user', username)
  ORDER BY previews, target, length(path) DESC, path, host DESC) FROM mesh.operator_passwords WHERE NOT removed`

// RoutePasswords lists the passwords that the next deploys give to routes.
func RoutePasswords(ctx context.Context, q Queryer) (passwords []api.RoutePassword, err error) {
	return store.Value[[]api.RoutePassword](ctx, q, "list the passwords of routes", passwordsSQL)
}

// ProtectRoutes records that routes require a password. Routes that have one under the same selector keep its ID.
func ProtectRoutes(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.RouteSelector, user, salt string) (api.RoutePassword, error) {
	in, known, err := routeconditions.ResolveSelector(ctx, tx, in, SupportsEnvironments)
	switch {
	case err != nil:
	case !in.Previews:
		err = RequireModule(ctx, tx, in.Target)
	case !known:
		err = routeconditions.ErrUnknownRepository
	}
	if err != nil {
		return api.RoutePassword{}, err
	}
	p := api.RoutePassword{RouteSelector: in, User: user}
	err = tx.QueryRow(ctx, `
INSERT INTO mesh.route_passwords (id, previews, target, host, path, username, salt) VALUES ($1, $2, $3, $4, $5, $6, $7)
ON CONFLICT (previews, target, host, path) DO UPDATE SET username = $6, salt = $7, removed = false RETURNING id`,
		"id-"+strings.ToLower(rand.Text()), in.Previews, in.Target, in.Host, in.Path, user, salt).Scan(&p.ID)
	if err != nil {
		return p, fmt.Errorf("store the password for %s: %w", in.Target, err)
	}
	return p, InvalidateRouted(ctx, c, tx)
}

// UnprotectRoutes removes the password that was set with the same selector.
func UnprotectRoutes(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.RouteSelector) (p api.RoutePassword, err error) {
	if p.RouteSelector, _, err = routeconditions.ResolveSelector(ctx, tx, in, SupportsEnvironments); err != nil {
		return p, err
	}
	err = tx.QueryRow(ctx, `
UPDATE mesh.route_passwords p SET removed = true FROM mesh.operator_passwords o
WHERE o.id = p.id AND (o.previews, o.target, o.host, o.path) = ($1, $2, $3, $4) AND NOT o.removed RETURNING o.id, o.username`,
		p.Previews, p.Target, p.Host, p.Path).Scan(&p.ID, &p.User)
	if errors.Is(err, pgx.ErrNoRows) {
		return p, &api.Error{
			Code: api.CodeNotFound, Message: "no password was set for exactly that target, host and path",
			Remedy: "mesh route ls; --from removes a list of allowed addresses, and --auth a sign-in",
		}
	}
	if err != nil {
		return p, fmt.Errorf("remove the password for %s: %w", p.Target, err)
	}
	return p, InvalidateRouted(ctx, c, tx)
}

// RestorePassword undoes [UnprotectRoutes].
func RestorePassword(ctx context.Context, c *extension.Context, tx pgx.Tx, id string) error {
	if _, err := tx.Exec(ctx, `UPDATE mesh.route_passwords SET removed = false WHERE id = $1`, id); err != nil {
		return fmt.Errorf("restore the password %s: %w", id, err)
	}
	return InvalidateRouted(ctx, c, tx)
}

// ForgetPasswords removes the passwords and conditions of a module's routes. Their host names still do not pass to an unprotected module.
func ForgetPasswords(ctx context.Context, tx pgx.Tx, module string) error {
	err := store.Exec(ctx, tx, "mark the protected routes of "+module, `
WITH own AS (
  SELECT host, path FROM mesh.protected_routes WHERE module = $1 AND string_to_array(route->>'password-id', '+') && ARRAY(
    SELECT id FROM mesh.operator_passwords WHERE target = $1 AND NOT removed
    UNION ALL SELECT id FROM mesh.route_conditions WHERE target = $1 AND NOT removed)),
inherited AS (DELETE FROM mesh.protected_routes WHERE module = $1 AND NOT module_removed AND (host, path) NOT IN (TABLE own))
UPDATE mesh.protected_routes SET module_removed = true WHERE (host, path) IN (TABLE own)`, module)
	if err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.route_passwords SET removed = true WHERE target = $1 AND NOT previews`, module); err != nil {
		return fmt.Errorf("remove the passwords of %s: %w", module, err)
	}
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.last_protections WHERE module = $1`, module); err != nil {
		return fmt.Errorf("forget the deployed passwords and conditions of %s: %w", module, err)
	}
	return routeconditions.ForgetModule(ctx, tx, module)
}

// RewritePasswordURLs keeps the passwords and conditions of previews with their repositories, when the URLs of those get another prefix.
func RewritePasswordURLs(ctx context.Context, tx pgx.Tx, from, to string) error {
	var exists bool // a restore loads an older backup before it migrates that
	if err := tx.QueryRow(ctx, `SELECT to_regclass('mesh.route_passwords') IS NOT NULL`).Scan(&exists); err != nil || !exists {
		return err
	}
	_, err := tx.Exec(ctx, `UPDATE mesh.route_passwords SET target = $2 || substr(target, length($1) + 1) WHERE previews AND starts_with(target, $1)`, from, to)
	if err != nil {
		return fmt.Errorf("update the repositories of the previews' passwords: %w", err)
	}
	return routeconditions.RewriteURLs(ctx, tx, from, to)
}

// DeleteUnusedPasswords deletes the removed passwords and conditions that no pushed route refers to, and returns the passwords' IDs.
func DeleteUnusedPasswords(ctx context.Context, tx pgx.Tx) ([]string, error) {
	var deployed []string
	if err := tx.QueryRow(ctx, `SELECT ARRAY(SELECT DISTINCT id FROM (`+deployedProtectionsSQL+`) d)`).Scan(&deployed); err != nil {
		return nil, fmt.Errorf("list the deployed passwords and conditions: %w", err)
	}
	if err := routeconditions.Prune(ctx, tx, deployed); err != nil {
		return nil, err
	}
	err := store.Exec(ctx, tx, "delete the dropped routes whose protection is gone", `
DELETE FROM mesh.protected_routes WHERE NOT module_removed AND NOT string_to_array(route->>'password-id', '+') && ARRAY(
  SELECT id FROM mesh.route_passwords UNION ALL SELECT id FROM mesh.route_conditions)`)
	if err != nil {
		return nil, err
	}
	return store.Rows(ctx, tx, pgx.RowTo[string], "delete unused passwords",
		`DELETE FROM mesh.route_passwords WHERE removed AND id <> ALL($1) RETURNING id`, deployed)
}
