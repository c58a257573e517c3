package inventory

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
)

// Round returns the nodes to recompose after modules are added to or removed from a node: the result of
// [AffectedNodes], plus every node that provides one of the modules' requirements.
//
// Deprecated: use AffectedNodes.
func Round(ctx context.Context, q Queryer, node string, modules ...string) ([]string, error) {
	affected, err := AffectedNodes(ctx, q, nil, node, modules...)
	if err != nil {
		return nil, err
	}
	return queryNodeNames(ctx, q, `
SELECT unnest($1::text[])
UNION SELECT node FROM mesh.assignments JOIN mesh.placed_manifests USING (module), jsonb_array_elements(document->'provides') p
WHERE p->>'name' IN (SELECT r->>'name' FROM mesh.manifest_documents d, jsonb_array_elements(d.document->'requires') r
  WHERE d.module = ANY($2))`, affected, modules)
}

// BringAlong calls [AddDependencies].
//
// Deprecated: use AddDependencies.
func BringAlong(ctx context.Context, tx pgx.Tx, node string) (mesh compose.Mesh, added []compose.Assignment, err error) {
	return AddDependencies(ctx, tx, node)
}

// ByWhom calls [FormatRestriction].
//
// Deprecated: use FormatRestriction.
func ByWhom(state, by string, at time.Time, reason string) string {
	return FormatRestriction(state, by, at, reason)
}

// ToldRegistry returns the nodes that pull from a registry, according to their last applied declarations.
//
// Deprecated: use the Declarations field of extension.Context.
func ToldRegistry(ctx context.Context, q Queryer, r Registry) ([]string, error) {
	return store.Rows(ctx, q, pgx.RowTo[string], "list nodes using registry "+r.Name(), `
SELECT r.node FROM mesh.reports r JOIN mesh.declarations d ON (d.node, d.epoch, d.generation) = (r.node, r.epoch, r.applied)
WHERE d.body #>> '{host,config,artifact-store,url}' = $1 ORDER BY r.node`, r.URL)
}
