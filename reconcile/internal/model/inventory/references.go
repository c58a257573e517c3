package inventory

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// referencesSQL selects the registry content that is still in use. That covers current and pinned module
// manifests, the foundation's images (PostgreSQL, broker, registry), the hosts that invited machines will download,
// and any digest in a setting or a node's report.
//
// $1 is the host name that image references use for the mesh's own registry.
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
UNION ALL SELECT 'modules/host', host_manifest, 'declared', 'in the invitation of ' || node FROM mesh.invitations
  WHERE broker IS NULL AND expires_at > mesh.mesh_now()
UNION ALL SELECT '', settings::text, 'declared', '' FROM assigned
UNION ALL SELECT '', body::text, 'running', '' FROM mesh.reports`

// listRegistryReferences returns registry content that cleanup must keep. It covers the content used by
// module manifests, assignments, node reports and Mesh's own servers (the foundation). It implements
// [extension.Extension.References].
func listRegistryReferences(ctx context.Context, _ *extension.Context, q extension.Queryer) ([]extension.Reference, error) {
	return extension.QueryReferences(ctx, q, referencesSQL, schema.RegistryName)
}

// FreezeAssignments locks the assignments table against all writes until tx ends. This stops an assignment
// from gaining a reference to registry content while that content is being deleted.
//
// [LockAssignments] is weaker: its advisory lock blocks only other LockAssignments calls.
func FreezeAssignments(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "lock assignments", `LOCK TABLE mesh.assignments IN SHARE MODE`)
}

// FreezeManifests blocks the recording of manifests until tx ends.
func FreezeManifests(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "lock the manifests table", `LOCK TABLE mesh.manifests IN SHARE MODE`)
}

// ForgetManifests deletes the database rows of manifests that were deleted from the registry, so that they
// cannot be pinned. Each entry of deletedRefs has the form "repository@digest".
func ForgetManifests(ctx context.Context, tx pgx.Tx, deletedRefs []string) error {
	return store.Exec(ctx, tx, "delete database records of manifests removed from the registry",
		`DELETE FROM mesh.manifest_documents WHERE 'modules/' || module || '@' || digest = ANY($1)`, deletedRefs)
}
