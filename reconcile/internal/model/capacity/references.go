package capacity

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// referencesSQL selects the digests that registry cleanup must keep for reservations: pinned module
// manifests, and digests in module settings. They are needed even before the module is assigned to a node.
// Pins to deleted manifests are skipped, because the scheduler ignores such pins.
const referencesSQL = `
WITH pinned AS (
  SELECT module, digest, document FROM mesh.manifest_documents
  WHERE (module, digest) IN (SELECT module, assignment ->> 'at' FROM mesh.reservations WHERE ended_at IS NULL)
)
SELECT 'modules/' || module, digest, 'declared', 'pinned by a reservation' FROM pinned
UNION ALL SELECT '', document::text, 'declared', '' FROM pinned
UNION ALL SELECT '', assignment ->> 'settings', 'declared', '' FROM mesh.reservations WHERE ended_at IS NULL`

// listRegistryReferences lists the registry content that reservations depend on, so that registry cleanup
// keeps it.
func listRegistryReferences(ctx context.Context, _ *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
	return extension.QueryReferences(ctx, q, referencesSQL)
}

// UnplacedModules returns the modules that have a reservation but are not assigned to any node.
func (*Capacity) UnplacedModules(ctx context.Context, q extension.Queryer) ([]string, error) {
	return store.Rows(ctx, q, pgx.RowTo[string], "list modules that have a reservation but no assignment", `
SELECT module FROM mesh.reservations WHERE ended_at IS NULL EXCEPT SELECT module FROM mesh.assignments`)
}
