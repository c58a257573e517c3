package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// referencesSQL selects the registry content that is still in use: current and pinned manifests, the
// foundation's images, and any digest that appears in a setting or a node's report. $1 is the placeholder
// host name that stands for the mesh's registry in image references.
const referencesSQL = `
WITH assigned AS (
  SELECT module, node, pinned, settings FROM mesh.assignments
  UNION ALL SELECT module, node, pinned, settings FROM mesh.drained_assignments
)
SELECT 'modules/' || module, digest, 'current', 'latest build' FROM mesh.manifests
UNION ALL SELECT '', document::text, 'current', '' FROM mesh.manifests
UNION ALL SELECT 'modules/' || module, pinned, 'declared', 'pinned on ' || node FROM assigned
UNION ALL SELECT '', document::text, 'declared', '' FROM mesh.manifest_documents
  WHERE (module, digest) IN (SELECT module, pinned FROM assigned)
UNION ALL SELECT part[1], part[2], 'declared', 'deployed by the installer'
  FROM mesh.foundation_resources, regexp_matches(document::text, '"' || $1 || '/([^"@]+)@(sha256:[0-9a-f]{64})"', 'g') AS part
UNION ALL SELECT '', document::text, 'declared', '' FROM mesh.foundation_resources
UNION ALL SELECT '', settings::text, 'declared', '' FROM assigned
UNION ALL SELECT '', body::text, 'running', '' FROM mesh.reports`

// listRegistryReferences returns the registry content that manifests, assignments, reports and the foundation
// use, so that retention keeps it. It implements [extension.Extension.References].
func listRegistryReferences(ctx context.Context, _ *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
	return extension.QueryReferences(ctx, q, referencesSQL, schema.RegistryName)
}

// FreezeAssignments blocks every write to assignments until tx ends, so that no pin or setting can start
// referring to registry content that is being deleted. It locks the table, whereas [LockAssignments] takes an
// advisory lock that blocks only other callers of that function.
func FreezeAssignments(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `LOCK TABLE mesh.assignments IN SHARE MODE`)
	if err != nil {
		return fmt.Errorf("lock assignments: %w", err)
	}
	return nil
}

// FreezeManifests blocks the recording of manifests until tx ends.
func FreezeManifests(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `LOCK TABLE mesh.manifests IN SHARE MODE`)
	if err != nil {
		return fmt.Errorf("lock the manifests table: %w", err)
	}
	return nil
}

// ForgetManifests deletes the database rows of manifests that were deleted from the registry, so that they
// cannot be pinned. Each entry of deletedRefs has the form "repository@digest".
func ForgetManifests(ctx context.Context, tx pgx.Tx, deletedRefs []string) error {
	_, err := tx.Exec(ctx, `DELETE FROM mesh.manifest_documents WHERE 'modules/' || module || '@' || digest = ANY($1)`, deletedRefs)
	if err != nil {
		return fmt.Errorf("delete database records of manifests removed from the registry: %w", err)
	}
	return nil
}
