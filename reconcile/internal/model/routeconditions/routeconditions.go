// Package routeconditions stores the address lists and forward authentications of routes, and the kinds of protection that an
// environment does not inherit. Its callers validate them, and schedule new declarations.
package routeconditions

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/schema"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Migrations creates the package's table. It belongs to the inventory extension, which reads it for every composition.
func Migrations() []store.Migration { return store.Embedded(migrationFiles, "inventory") }

// The kinds of condition, which are the JSON fields of [api.RouteConditions].
const (
	From = "from"
	Auth = "auth"
)

// List returns the conditions, including the removed ones that have not been deleted yet.
func List(ctx context.Context, q extension.Queryer) (all []api.RouteCondition, _ error) {
	return store.Value[[]api.RouteCondition](ctx, q, "list the conditions of routes", `
SELECT jsonb_agg(spec || jsonb_build_object('id', id, 'previews', previews, 'target', target, 'host', host, 'path', path, 'removed', removed)
  ORDER BY previews, target, host, path, kind DESC, removed, id) FROM mesh.route_conditions WHERE kind IN ('from', 'auth')`)
}

// Put stores each of the conditions in place of the one of its kind with the same selector, and returns their IDs.
func Put(ctx context.Context, tx pgx.Tx, routes api.RouteSelector, conditions api.RouteConditions) (ids []string, _ error) {
	for _, part := range []struct {
		isSet        bool
		kind, prefix string
		spec         api.RouteConditions
	}{
		{len(conditions.From) > 0, From, protection.FromPrefix, api.RouteConditions{From: conditions.From}},
		{conditions.Auth != nil, Auth, protection.AuthPrefix, api.RouteConditions{Auth: conditions.Auth}},
	} {
		if !part.isSet {
			continue
		}
		encoded, err := json.Marshal(api.RouteCondition{RouteSelector: routes, RouteConditions: part.spec})
		if err != nil {
			return nil, fmt.Errorf("encode the condition for %s: %w", routes.Target, err)
		}
		id := part.prefix + strings.TrimPrefix(schema.Digest(encoded), "sha256:")[:32]
		if _, err := Remove(ctx, tx, routes, part.kind); err != nil {
			return nil, err
		}
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.route_conditions (id, previews, target, host, path, kind, spec) VALUES ($1, $2, $3, $4, $5, $6, $7)
ON CONFLICT (id) DO UPDATE SET target = $3, removed = false, unused_since = NULL`, id, routes.Previews, routes.Target, routes.Host, routes.Path, part.kind, part.spec)
		if err != nil {
			return nil, fmt.Errorf("store the condition for %s: %w", routes.Target, err)
		}
		ids = append(ids, id)
	}
	return ids, nil
}

// Open stops the selected environment or previews from inheriting a kind of protection; see [protection.Entry.Opens].
func Open(ctx context.Context, tx pgx.Tx, routes api.RouteSelector, kind protection.Kind) error {
	prefix := [...]string{protection.Password: "password-", protection.From: protection.FromPrefix, protection.Auth: protection.AuthPrefix}[kind]
	return store.Exec(ctx, tx, "open the routes of "+routes.Target, `
INSERT INTO mesh.route_conditions (id, previews, target, host, path, kind, spec) VALUES ($1 || gen_random_uuid(), $2, $3, '', '', $4, '{}')
ON CONFLICT DO NOTHING`, prefix, routes.Previews, routes.Target, "open-"+strings.TrimSuffix(prefix, "-"))
}

// Remove removes the condition of a kind that has exactly this selector, and returns its ID, or "" if there is none.
func Remove(ctx context.Context, tx pgx.Tx, routes api.RouteSelector, kind string) (id string, _ error) {
	err := tx.QueryRow(ctx, `
UPDATE mesh.route_conditions SET removed = true WHERE (previews, target, host, path, kind) = ($1, $2, $3, $4, $5) AND NOT removed RETURNING id`,
		routes.Previews, routes.Target, routes.Host, routes.Path, kind).Scan(&id)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return "", fmt.Errorf("remove the condition for %s: %w", routes.Target, err)
	}
	return id, nil
}

// Undo removes the added conditions, and brings back the removed ones that nothing has replaced since.
func Undo(ctx context.Context, tx pgx.Tx, added, removed []string) error {
	if _, err := tx.Exec(ctx, `UPDATE mesh.route_conditions SET removed = true WHERE id = ANY($1)`, added); err != nil {
		return fmt.Errorf("remove the added conditions: %w", err)
	}
	return store.Exec(ctx, tx, "restore the removed conditions", `
UPDATE mesh.route_conditions SET removed = false, unused_since = NULL WHERE id = ANY($1)
  AND (previews, target, host, path, kind) NOT IN (SELECT previews, target, host, path, kind FROM mesh.route_conditions WHERE NOT removed)`, removed)
}

// ForgetModule removes the conditions of a module's routes.
func ForgetModule(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "remove the conditions of "+module,
		`UPDATE mesh.route_conditions SET removed = true WHERE target = $1 AND NOT previews`, module)
}

// RewriteURLs keeps the conditions of previews with their repositories, when the URLs of those get another prefix.
func RewriteURLs(ctx context.Context, tx pgx.Tx, from, to string) error {
	var exists bool // a restore loads an older backup before it migrates that
	if err := tx.QueryRow(ctx, `SELECT to_regclass('mesh.route_conditions') IS NOT NULL`).Scan(&exists); err != nil {
		return fmt.Errorf("look for the conditions of routes: %w", err)
	}
	if !exists {
		return nil
	}
	return store.Exec(ctx, tx, "update the repositories of the previews' conditions",
		`UPDATE mesh.route_conditions SET target = $2 || substr(target, length($1) + 1) WHERE previews AND starts_with(target, $1)`, from, to)
}

// Prune deletes the removed conditions that have not been deployed for a day. Until then, a queued release may still send one,
// or a failed release return to it.
func Prune(ctx context.Context, tx pgx.Tx, deployed []string) error {
	_, err := tx.Exec(ctx, `
UPDATE mesh.route_conditions SET unused_since = CASE WHEN unused_since IS NULL THEN mesh.mesh_now() END
WHERE removed AND (unused_since IS NULL) <> coalesce(id = ANY($1), false)`, deployed)
	if err != nil {
		return fmt.Errorf("mark unused conditions: %w", err)
	}
	return store.Exec(ctx, tx, "delete unused conditions",
		`DELETE FROM mesh.route_conditions WHERE unused_since < mesh.mesh_now() - interval '1 day'`)
}
