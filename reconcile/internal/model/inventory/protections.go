package inventory

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
)

// deployedProtectionsSQL selects the module and id of each password and condition that routes have, with a state: current, dropped if a
// push has left the route out but its node may still serve it, or last if the module had it in its last push.
const deployedProtectionsSQL = `
SELECT module, unnest(string_to_array(route->>'password-id', '+')) AS id, CASE WHEN removed_in IS NULL THEN 'current' ELSE 'dropped' END AS state
FROM mesh.routes WHERE route ? 'password-id'
UNION SELECT module, unnest(string_to_array(route->>'password-id', '+')), 'current' FROM mesh.retained_routes
UNION SELECT module, unnest(ids), 'last' FROM mesh.last_protections`

// protectionsSQL selects a protection.Set.
const protectionsSQL = `
WITH used AS (` + deployedProtectionsSQL + `),
deployed AS (SELECT DISTINCT module, id FROM used WHERE state <> 'dropped'),
entry AS (
  SELECT id, previews, target, host, path, removed, false AS opens, NULL::jsonb AS auth FROM mesh.operator_passwords
  UNION ALL SELECT id, previews, target, host, path, removed, kind LIKE 'open-%',
    CASE WHEN NOT removed OR id IN (SELECT id FROM used WHERE state = 'current') THEN spec->'auth' END FROM mesh.route_conditions)
SELECT jsonb_build_object(
  'Entries', (SELECT jsonb_agg(
      jsonb_build_object('ID', id, 'previews', previews, 'target', target, 'host', host, 'path', path, 'Removed', removed, 'Opens', opens,
        'Auth', auth)
      ORDER BY previews, target, length(path) DESC, path, host DESC, removed, id)
    FROM entry WHERE NOT removed OR id IN (SELECT id FROM deployed)),
  'Served', (SELECT jsonb_agg(route || jsonb_build_object('Module', module, 'Container', container, 'ModuleRemoved', module_removed)
    ORDER BY length(path) DESC, path, host) FROM mesh.protected_routes),
  'Deployed', (SELECT jsonb_object_agg(module, ids) FROM (SELECT module, jsonb_agg(id ORDER BY id) AS ids FROM deployed GROUP BY module) m))`

// recordProtections stores the IDs that each module's routes have in a push, and the routes that have any.
func recordProtections(ctx context.Context, tx pgx.Tx, routes []declaredRoute) error {
	if len(routes) == 0 {
		return nil
	}
	byModule := map[string][]string{}
	for _, r := range routes {
		ids := slices.Concat(byModule[r.Module], protection.ParseIDs(r.Route.PasswordID).List())
		slices.Sort(ids)
		byModule[r.Module] = append([]string{}, slices.Compact(ids)...)
	}
	return work.QueueExec(ctx, tx, "store the passwords and conditions of the pushed routes", `
WITH pushed AS (SELECT key AS module, ARRAY(SELECT jsonb_array_elements_text(value)) AS ids FROM jsonb_each($1)),
changed AS (UPDATE mesh.last_protections l SET ids = p.ids FROM pushed p WHERE l.module = p.module AND l.ids <> p.ids),
served AS (
  SELECT r->>'Host' AS host, r->>'Path' AS path, r->>'Module' AS module, r->>'Container' AS container,
    (r->'Route') || CASE WHEN EXISTS (SELECT FROM mesh.manifest_documents d WHERE d.digest = r->>'Manifest'
      AND NOT jsonb_path_exists(d.document, '$.resources[*] ? (@.id == $Container).routes[*].path ? (@ == $Route.path || @ like_regex "[$]")', r))
      THEN '{"Separated": true}'::jsonb ELSE '{}' END AS route,
    r->'Route' ? 'password-id' AS protected FROM jsonb_array_elements($2) r),
opened AS (DELETE FROM mesh.protected_routes p USING served s WHERE (p.host, p.path) = (s.host, s.path) AND NOT s.protected),
stored AS (
  INSERT INTO mesh.protected_routes
  SELECT DISTINCT ON (host, path) * FROM (
    SELECT host, path, module, container, route, false FROM served WHERE protected
    EXCEPT SELECT host, path, module, container, route, module_removed FROM mesh.protected_routes) fresh ORDER BY host, path
  ON CONFLICT (host, path) DO UPDATE SET module = excluded.module, container = excluded.container, route = excluded.route, module_removed = false)
INSERT INTO mesh.last_protections SELECT module, ids FROM pushed
WHERE ids <> '{}' AND module NOT IN (SELECT module FROM mesh.last_protections) ON CONFLICT DO NOTHING`, byModule, routes)
}
