package delivery

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// referencesSQL selects the registry content that nodes still need. For each node, it reads the desired
// declaration, the running declaration and any declarations kept for rollback. From the latter, it omits the modules
// that have been removed, whose builds would otherwise stay for as long as the node does not change.
const referencesSQL = `
WITH standing AS (
  SELECT body, ARRAY(
    SELECT name FROM jsonb_object_keys(CASE jsonb_typeof(body -> 'modules') WHEN 'object' THEN body -> 'modules' END) AS name
    WHERE NOT EXISTS (SELECT FROM mesh.manifests WHERE module = name)
      AND EXISTS (SELECT FROM mesh.reports r WHERE r.node = d.node AND r.epoch = d.epoch AND r.applied > d.generation)) AS removed
  FROM mesh.declarations d JOIN mesh.standing_declarations USING (node, epoch, generation)
), declared AS (
  SELECT body AS document FROM standing WHERE removed = '{}'
  UNION ALL SELECT body || jsonb_build_object('modules', (body -> 'modules') - removed, 'resources', (
    SELECT jsonb_agg(resource) FROM jsonb_path_query(body, '$.resources[*]') AS resource WHERE split_part(resource ->> 'id', '/', 1) <> ALL (removed)))
  FROM standing WHERE removed <> '{}'
), wanted AS (
  SELECT kind, name, body FROM (SELECT DISTINCT kind, name, wanted FROM mesh.node_parts) w JOIN mesh.parts ON digest = wanted
  UNION ALL SELECT '', '', document::text FROM mesh.node_state WHERE hash <> parts_hash
)
SELECT 'modules/' || key, value, 'declared', 'declared for a node or needed for rollback'
  FROM declared, jsonb_each_text(CASE jsonb_typeof(document -> 'modules') WHEN 'object' THEN document -> 'modules' END)
UNION ALL SELECT '', document::text, 'declared', '' FROM declared
UNION ALL SELECT 'modules/' || name, body::json->>'manifest', 'declared', 'declared for a node or needed for rollback'
  FROM wanted WHERE kind = 'module' AND body::json->>'manifest' IS NOT NULL
UNION ALL SELECT '', body, 'declared', '' FROM wanted`

// listRegistryReferences returns the registry content that nodes' declarations refer to. Registry cleanup
// will not delete this content. The function implements [extension.Extension.References].
func listRegistryReferences(ctx context.Context, _ *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
	return extension.QueryReferences(ctx, q, referencesSQL)
}

// NodesUsingRegistry returns the nodes whose last applied declaration points to the registry at url. It
// implements [extension.Declarations].
func (*Delivery) NodesUsingRegistry(ctx context.Context, q extension.Queryer, url string) ([]string, error) {
	return store.Rows(ctx, q, pgx.RowTo[string], "list nodes using registry "+url, `
SELECT r.node FROM mesh.reports r JOIN mesh.declarations d ON (d.node, d.epoch, d.generation) = (r.node, r.epoch, r.applied)
WHERE d.body #>> '{host,config,artifact-store,url}' = $1 ORDER BY r.node`, url)
}
